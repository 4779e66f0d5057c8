// Validates a CA, a certificate and a key, and computes the validity period of their chain.
//
// Only the certificates on the path from the leaf to its root count. A CA file may have others,
// such as the old CA during a rotation, and their expiry does not affect this process.

import { createPrivateKey, X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";
import type { CertificatePart } from "../model/certificates.ts";
import type { TlsMaterial } from "./sockets.ts";

const PEM_CERTIFICATE = /-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^-]*-----END [A-Z0-9 ]*CERTIFICATE-----/g;
const PEM_BEGINNING = /-----BEGIN [A-Z0-9 ]*CERTIFICATE-----/g;

/** Times are in ms since 1970. */
export interface Chain {
  /** When the last certificate of the path becomes valid. */
  readonly validFrom: number;
  /** When the first one expires, and which one that is. */
  readonly expiresAt: number;
  readonly part: CertificatePart;
  /** Whether the path reaches the CA file. It need not, if the peers use a different CA. */
  readonly isTrusted: boolean;
  /** Whether a file has a certificate that is cut short or damaged, which OpenSSL skips. */
  readonly isDamaged: boolean;
  /** The subject alternative names of the leaf, such as `DNS:db1.example`. */
  readonly names: readonly string[];
}

/** @throws Error with the reason if TLS cannot work with this material */
export function inspectChain({ ca, cert, key }: TlsMaterial): Chain {
  const authorities = certificatesIn(ca);
  const [leaf, ...intermediates] = certificatesIn(cert);
  if (authorities.length === 0) throw new Error("the CA file has no certificate");
  if (leaf === undefined) throw new Error("the certificate file has no certificate");
  if (!leaf.checkPrivateKey(privateKeyIn(key))) throw new Error("the key does not belong to the certificate");
  createSecureContext({ ca, cert, key });

  const path = pathFrom(leaf, authorities, intermediates);
  const isTrusted = path.some(({ raw }) => authorities.some((authority) => authority.raw.equals(raw)));
  // Without a path the peers' CA is unknown, but none outlives the last to expire.
  const needed = isTrusted ? path : [...path, lastToExpire(authorities) as X509Certificate];
  const first = needed.reduce((found, other) => (expiryOf(other) < expiryOf(found) ? other : found));
  const begun = [ca, cert].flatMap((text) => text.match(PEM_BEGINNING) ?? []);
  return {
    validFrom: Math.max(...needed.map(({ validFrom }) => Date.parse(validFrom))),
    expiresAt: expiryOf(first),
    part: first === leaf ? "leaf" : authorities.includes(first) ? "ca" : "intermediate",
    isTrusted,
    names: leaf.subjectAltName?.split(", ") ?? [],
    isDamaged: begun.length > authorities.length + intermediates.length + 1,
  };
}

function certificatesIn(text: string): X509Certificate[] {
  return (text.match(PEM_CERTIFICATE) ?? []).flatMap((pem) => {
    try {
      return [new X509Certificate(pem)];
    } catch {
      return []; // counted in `isDamaged`
    }
  });
}

function privateKeyIn(text: string): ReturnType<typeof createPrivateKey> {
  try {
    return createPrivateKey({ key: text, passphrase: "" }); // without one, OpenSSL may prompt for it
  } catch {
    throw new Error("the key file has no private key, or an encrypted one");
  }
}

/** As in OpenSSL, an issuer in the CA file has priority over one that comes with the leaf. */
function pathFrom(
  leaf: X509Certificate,
  authorities: readonly X509Certificate[],
  intermediates: readonly X509Certificate[],
): X509Certificate[] {
  const path = [leaf];
  for (let last = leaf; ;) {
    const signed = last;
    const isIssuer = (candidate: X509Certificate): boolean => !path.includes(candidate) && hasIssued(candidate, signed);
    const issuer = lastToExpire(authorities.filter(isIssuer)) ?? lastToExpire(intermediates.filter(isIssuer));
    if (issuer === undefined) return path;
    path.push(issuer);
    if (hasIssued(issuer, issuer)) return path;
    last = issuer;
  }
}

function hasIssued(issuer: X509Certificate, certificate: X509Certificate): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}

function lastToExpire(certificates: readonly X509Certificate[]): X509Certificate | undefined {
  return certificates.toSorted((a, b) => expiryOf(b) - expiryOf(a))[0];
}

function expiryOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}
