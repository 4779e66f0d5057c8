// HOLDFAST_SECRETS: a directory whose files are the defaults of the security options.

import path from "node:path";
import { lstatSync, statSync } from "../../process/stat-calls.ts";

const TLS_FILES = { tlsCa: "ca.pem", tlsCert: "cert.pem", tlsKey: "key.pem" } as const;

export interface SecretPaths {
  /** Tokens of admins. Has priority over the variable HOLDFAST_TOKEN. */
  readonly tokenFile?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsCa?: string;
}

/** Undefined if the variable is not set, or empty. @throws Error if it names no directory */
export function secretsDirectory(environment: NodeJS.ProcessEnv): string | undefined {
  const directory = environment["HOLDFAST_SECRETS"];
  if (!directory) return undefined;
  let code: string | undefined = "ENOTDIR";
  try {
    if (statSync(directory).isDirectory()) return directory;
  } catch (error) {
    ({ code } = error as NodeJS.ErrnoException);
  }
  throw new Error(`cannot read the directory ${directory} (${code}); correct or unset HOLDFAST_SECRETS`);
}

/**
 * Adds the directory's file for each option that was not given.
 * @throws Error if that leaves the TLS files incomplete
 */
export function withSecretsOf(directory: string, given: SecretPaths, hasToken: boolean): SecretPaths {
  const paths = { ...given };
  const token = path.join(directory, "token");
  if (!hasToken && mayExist(token)) paths.tokenFile ??= token;
  const missing: string[] = [];
  for (const [option, name] of Object.entries(TLS_FILES) as [keyof typeof TLS_FILES, string][]) {
    const file = path.join(directory, name);
    if (mayExist(file)) paths[option] ??= file;
    if (paths[option] === undefined) missing.push(name);
  }
  if (missing.length === 0 || missing.length === Object.keys(TLS_FILES).length) return paths;
  throw new Error(`TLS needs three files; add ${missing.join(" and ")} to ${directory} (HOLDFAST_SECRETS)`);
}

/** A broken link or a closed directory counts, so that it is an error and does not turn TLS off. */
export function mayExist(file: string): boolean {
  try {
    return lstatSync(file, { throwIfNoEntry: false }) !== undefined;
  } catch {
    return true;
  }
}
