// The files of HOLDFAST_SECRETS, right and wrong.
import { randomBytes } from "node:crypto";
import { DAY_MS, sign, type Signed } from "../../support/dated-certificates.ts";

/** Every certificate is valid for every name, so only the protocol can notice a wrong peer. */
export const DOMAIN = "holdfast.test";

export type SecretFiles = Readonly<Partial<Record<"ca.pem" | "cert.pem" | "key.pem" | "token" | "read-token", string>>>;

export class Secrets {
  /** Every token, and every full line of a private key. */
  readonly hidden: string[] = [];
  readonly #authority = sign("authority");
  readonly right: SecretFiles = { ...this.#issue(this.#authority), token: this.newToken() };

  newToken(): string {
    const token = randomBytes(32).toString("hex");
    this.hidden.push(token);
    return token;
  }

  ofAnotherCa(): SecretFiles {
    return this.#issue(sign("authority"));
  }

  expiringIn(ms: number): SecretFiles {
    return this.#issue(this.#authority, ms);
  }

  #issue(issuer: Signed, expiresInMs = 365 * DAY_MS): SecretFiles {
    const { cert, key } = sign("leaf", { issuer, host: `*.${DOMAIN}`, expiresInMs });
    this.hidden.push(...(key.match(/^[\w+/]{64}$/gm) ?? []));
    return { "ca.pem": issuer.cert, "cert.pem": cert, "key.pem": key };
  }
}
