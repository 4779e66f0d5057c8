// Certificates that begin and expire at a given second, and the ways in which operators replace
// their files. `openssl req` only counts in days, so these are signed with `openssl ca`.
import { execFileSync } from "node:child_process";
import { generateKeyPairSync, randomBytes } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import type { TlsMaterial } from "../../shared/net/sockets.ts";
import type { TlsPaths } from "../../shared/net/tls-files.ts";

export const DAY_MS = 86_400_000;
export const PARTS = ["ca", "cert", "key"] as const;

const CONFIG = `[ca]
default_ca = own
[own]
database = index
serial = serial
new_certs_dir = .
default_md = sha256
policy = policy
[policy]
commonName = supplied
[authority]
basicConstraints = critical,CA:TRUE
keyUsage = keyCertSign
[leaf]
basicConstraints = critical,CA:FALSE
subjectAltName = IP:127.0.0.1,DNS:localhost
`;

export interface Signed {
  readonly name: string;
  readonly cert: string;
  readonly key: string;
  /** In ms since 1970. */
  readonly expiresAt: number;
}

interface Wish {
  /** Default: it signs itself. */
  readonly issuer?: Signed;
  /** From now. Default: it began 30 days ago, and lasts another year. */
  readonly beginsInMs?: number;
  readonly expiresInMs?: number;
  /** A certificate whose name and key are used again. */
  readonly renews?: Signed;
  /** Its only name, instead of those of loopback. */
  readonly host?: string;
  /** A name in addition to those of loopback. */
  readonly alias?: string;
  /** The only extended key usage of a leaf. Default: it has no such restriction. */
  readonly usage?: "serverAuth" | "clientAuth";
}

export function sign(kind: "authority" | "leaf", wish: Wish = {}): Signed {
  const { issuer, renews, beginsInMs = -30 * DAY_MS, expiresInMs = 365 * DAY_MS } = wish;
  const { name, key } = renews ?? { name: `${kind}-${randomBytes(4).toString("hex")}`, key: newKey() };
  const expiresAt = Math.floor((Date.now() + expiresInMs) / 1_000) * 1_000;
  const cwd = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-sign-"));
  try {
    const serial = `01${randomBytes(8).toString("hex")}`;
    const config = configFor(wish);
    const files = { config, index: "", serial, key, issuer: issuer ? issuer.cert + issuer.key : key };
    for (const [file, text] of Object.entries(files)) fs.writeFileSync(path.join(cwd, file), text);
    const openssl = (line: string): string =>
      execFileSync("openssl", line.split(" "), { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
    openssl(`req -new -key key -subj /CN=${name} -out request`);
    const signer = `-keyfile issuer ${issuer ? "-cert issuer" : "-selfsign"}`;
    const dates = `-startdate ${dateText(Date.now() + beginsInMs)} -enddate ${dateText(expiresAt)}`;
    const cert = openssl(`ca -batch -notext -config config -in request -extensions ${kind} ${signer} ${dates}`);
    return { name, cert, key, expiresAt };
  } finally {
    fs.rmSync(cwd, { recursive: true, force: true });
  }
}

function configFor({ host, alias, usage }: Wish): string {
  let config = CONFIG;
  if (host !== undefined) config = config.replace(/IP:.*/, `DNS:${host}`);
  if (alias !== undefined) config = config.replace("IP:", `DNS:${alias},IP:`);
  return usage === undefined ? config : `${config}extendedKeyUsage = ${usage}\n`;
}

function newKey(): string {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  return privateKey.export({ type: "pkcs8", format: "pem" }).toString();
}

function dateText(ms: number): string {
  return new Date(ms).toISOString().replaceAll(/[-:T]|\.\d+/g, "");
}

/** What a process needs that has this certificate, and trusts these CAs. */
export function materialFor({ cert, key }: Signed, ...authorities: readonly Signed[]): TlsMaterial {
  return { ca: authorities.map((authority) => authority.cert).join(""), cert, key };
}

/** A folder as Kubernetes mounts a secret: each file is a link through `..data`, which is a link. */
export class MountedSecret {
  readonly paths: TlsPaths;
  readonly #folder: string;

  constructor(parent: string, material: TlsMaterial) {
    const folder = fs.mkdtempSync(path.join(parent, "tls-"));
    this.#folder = folder;
    this.paths = { ca: path.join(folder, "ca"), cert: path.join(folder, "cert"), key: path.join(folder, "key") };
    this.swap(material);
    for (const part of PARTS) fs.symlinkSync(`..data/${part}`, this.paths[part]);
  }

  /** The options of a process. @param prefix Such as `--to-tls`. */
  flags(prefix = "--tls"): string[] {
    return PARTS.flatMap((part) => [`${prefix}-${part}`, this.paths[part]]);
  }

  /** Replaces all files atomically. Those that are undefined are missing afterwards. */
  swap(material: Readonly<Record<keyof TlsMaterial, string | undefined>>): void {
    const version = fs.mkdtempSync(path.join(this.#folder, "..version-"));
    for (const part of PARTS)
      if (material[part] !== undefined) fs.writeFileSync(path.join(version, part), material[part], { mode: 0o600 });
    fs.symlinkSync(version, path.join(this.#folder, "..next"));
    fs.renameSync(path.join(this.#folder, "..next"), path.join(this.#folder, "..data"));
  }

  /** Replaces one file, or deletes it. */
  replace(part: keyof TlsMaterial, text: string | undefined, how: "write" | "rename"): void {
    const file = path.join(this.#folder, "..data", part);
    if (text === undefined) return fs.rmSync(file, { force: true });
    fs.writeFileSync(how === "write" ? file : `${file}.new`, text, { mode: 0o600 });
    if (how === "rename") fs.renameSync(`${file}.new`, file);
  }
}
