// Hot-reloads the CA, certificate and key of a process from their files.
//
// Listeners and dialers read `ca`, `cert` and `key` for each new connection, so they need not know
// about a reload, and open connections are not touched.
//
// New files (see polled-files.ts) are only used if they are valid together, and peers would accept
// them.

import {
  type CertificateReport,
  EXPIRY_WARNING_MS,
  expiryText,
  RELOAD_ERROR_CHARS_MAX,
} from "../model/certificates.ts";
import { wallClockMs } from "../process/clock.ts";
import { type Chain, inspectChain } from "./certificate-chain.ts";
import { isPipe, readText, type ReloadLog, schedulePoll } from "./secrets/polled-files.ts";
import type { TlsMaterial } from "./sockets.ts";
import { newRejection } from "./trial-handshake.ts";

const REMINDER_MS = 24 * 3_600_000;

/** The paths of the three files. */
export type TlsPaths = Readonly<Record<keyof TlsMaterial, string>>;

/** A failed check has the reason as its `detail`. */
export interface CertificateCheck {
  readonly name: "certificate";
  readonly ok: boolean;
  readonly detail: string;
}

export class TlsFiles implements TlsMaterial {
  ca: string;
  cert: string;
  key: string;
  readonly paths: TlsPaths;
  readonly #pipes: ReadonlySet<string>;
  #chain: Chain;
  /** What the previous poll has read. */
  #seen: TlsMaterial | Error;
  /** Its parsed chain. Parsing a large CA file in every poll would block the process. */
  #seenChain: Chain | Error | undefined;
  /** Why peers would reject it. */
  #seenRejection: Promise<string | undefined> | undefined;
  #host: string | undefined;
  #reloadError: string | undefined;
  #reminded: { readonly at: number; readonly hadExpired: boolean } | undefined;

  /**
   * An expired certificate is accepted here, so that the process can wait for its renewal.
   * @param material What the files contain now.
   * @throws Error if TLS cannot work with it
   */
  constructor(paths: TlsPaths, material: TlsMaterial) {
    this.#chain = inspectChain(material);
    this.paths = paths;
    this.#pipes = new Set(Object.values(paths).filter(isPipe));
    this.#seen = material;
    this.ca = material.ca;
    this.cert = material.cert;
    this.key = material.key;
  }

  get report(): CertificateReport {
    const { expiresAt, part } = this.#chain;
    return { expiresAt, part, ...(this.#reloadError !== undefined && { reloadError: this.#reloadError }) };
  }

  /** For `/readyz`: whether peers accept this certificate. @param now Milliseconds since 1970. */
  check(now: number): CertificateCheck {
    const problem = validityProblem(this.#chain, "this process", now);
    const detail = problem ?? `valid until ${timeText(this.#chain.expiresAt)}`;
    return { name: "certificate", ok: problem === undefined, detail };
  }

  /** Why the process could not join again with these files. @param now Milliseconds since 1970. */
  restartProblem(now: number): string | undefined {
    if (this.#reloadError !== undefined) return `cannot reload ${this.#names}: ${this.#reloadError}`;
    const problem = validityProblem(this.#chain, "this process", now);
    return problem && `${problem}; replace ${this.#expiringFile}`;
  }

  /** Says that the process has a port, so that a renewal must work for a server of this host. */
  serveAs(host: string): void {
    this.#host = host;
  }

  /** Polls until the process exits, without keeping it alive. */
  watch(): void {
    schedulePoll((log) => this.poll(wallClockMs(), log).then(() => this.watch()));
  }

  /** Reads the files once. Never rejects. @param now Milliseconds since 1970. */
  async poll(now: number, log: ReloadLog | undefined): Promise<void> {
    const before = this.#seen;
    const found = await this.#read().catch((error: Error) => error);
    this.#seen = found;
    const isSettled = isSame(found, before);
    if (!isSettled) this.#seenChain = this.#seenRejection = undefined;
    if (isSame(found, this)) this.#reloadError = undefined;
    else if (isSettled) await this.#reload(found, now, log);
    if (log) this.#remind(now, log);
  }

  async #read(): Promise<TlsMaterial> {
    const read = async (name: keyof TlsMaterial): Promise<string> =>
      this.#pipes.has(this.paths[name]) ? this[name] : await readText(this.paths[name]);
    return { ca: await read("ca"), cert: await read("cert"), key: await read("key") };
  }

  async #reload(found: TlsMaterial | Error, now: number, log: ReloadLog | undefined): Promise<void> {
    try {
      if (found instanceof Error) throw found;
      this.#seenChain ??= chainOrError(found);
      if (this.#seenChain instanceof Error) throw this.#seenChain;
      checkReplacement(this.#chain, this.#seenChain, now);
      const rejection = await (this.#seenRejection ??= newRejection(this, found, this.#host));
      if (rejection !== undefined) throw new Error(rejection);
      this.#chain = this.#seenChain;
      ({ ca: this.ca, cert: this.cert, key: this.key } = found);
      this.#reloadError = undefined;
      this.#reminded = undefined;
      log?.info(`reloaded ${this.#names}: they expire at ${timeText(this.#chain.expiresAt)}`);
    } catch (error) {
      const why = (error as Error).message.slice(0, RELOAD_ERROR_CHARS_MAX);
      if (why === this.#reloadError) return;
      this.#reloadError = why;
      log?.warn(`cannot reload ${this.#names}: ${why}. The previous ones stay in use until you correct the files`);
    }
  }

  /** Warns once a day, and at the moment of the expiry. */
  #remind(now: number, log: ReloadLog): void {
    const { expiresAt, part } = this.#chain;
    const hasExpired = expiresAt < now;
    if (expiresAt - now >= EXPIRY_WARNING_MS) return;
    if (this.#reminded?.hadExpired === hasExpired && Math.abs(now - this.#reminded.at) < REMINDER_MS) return;
    this.#reminded = { at: now, hadExpired: hasExpired };
    const expiry = `${expiryText(part, "this process", expiresAt - now)} (${timeText(expiresAt)})`;
    log.warn(`${expiry}. Replace ${this.#expiringFile}, which needs no restart`);
  }

  get #expiringFile(): string {
    return this.#chain.part === "ca" ? this.paths.ca : this.paths.cert;
  }

  get #names(): string {
    const { ca, cert, key } = this.paths;
    return `${ca}, ${cert} and ${key}`;
  }
}

function chainOrError(material: TlsMaterial): Chain | Error {
  try {
    return inspectChain(material);
  } catch (error) {
    return error as Error;
  }
}

/** @throws Error with the reason if the new files are worse than those in use */
function checkReplacement(current: Chain, next: Chain, now: number): void {
  if (next.isDamaged && !current.isDamaged) throw new Error("a certificate in the files is cut short or damaged");
  if (current.isTrusted && !next.isTrusted) throw new Error("the certificate is not signed by a CA in the CA file");
  // Most likely another machine's pair. A wildcard may cover the same hosts under another name.
  const hasWildcard = [...current.names, ...next.names].some((name) => name.includes("*"));
  if (current.names.length > 0 && !hasWildcard && !current.names.some((name) => next.names.includes(name)))
    throw new Error(`the certificate names none of ${current.names.join(", ")}; another host needs a restart`);
  const problem = validityProblem(next, "the new files", now);
  if (problem !== undefined && validityProblem(current, "", now) === undefined) throw new Error(problem);
}

function validityProblem({ validFrom, expiresAt, part }: Chain, holder: string, now: number): string | undefined {
  if (expiresAt < now) return `${expiryText(part, holder, expiresAt - now)} (${timeText(expiresAt)})`;
  return now < validFrom ? `a certificate of ${holder} is not valid before ${timeText(validFrom)}` : undefined;
}

function isSame(a: TlsMaterial | Error, b: TlsMaterial | Error): boolean {
  if (a instanceof Error || b instanceof Error) return a instanceof Error && b instanceof Error;
  return a.ca === b.ca && a.cert === b.cert && a.key === b.key;
}

function timeText(ms: number): string {
  return new Date(ms).toISOString().replace(".000", "");
}
