// The security options of both programs: `--token-file`, `--tls-cert` and so on.
//
// Servers reload the files when they change (token-files.ts, tls-files.ts). A token never comes
// from the command line, because every user of the machine could read it there.

import { accessSync, constants } from "node:fs";
import { BlockList, isIPv6 } from "node:net";
import path from "node:path";
import type { Command } from "commander";
import { isAppToken } from "../model/applications.ts";
import { type Credentials, parseOptionalTokens, parseTokens, type TokenSet } from "./auth.ts";
import { secretText } from "../model/secret-file.ts";
import { mayExist, type SecretPaths, secretsDirectory, withSecretsOf } from "./secrets/secrets-directory.ts";
import { TlsFiles } from "./tls-files.ts";
import { TokenFiles, type TokenSource } from "./secrets/token-files.ts";
import { wallClockMs } from "../process/clock.ts";
import { readFileSync, statSync } from "../process/stat-calls.ts";

export interface SecurityFlags extends SecretPaths {
  /** Tokens that may only read. */
  readonly readTokenFile?: string;
  /** Allow other machines to connect without a token or without TLS. */
  readonly insecure?: boolean;
}

export interface Security {
  /** For outgoing connections. */
  readonly credentials: Credentials;
  /** Accepted tokens, or undefined if none is required. */
  readonly tokens: TokenSet | undefined;
  readonly insecure: boolean;
  /** The source of `credentials.tls`, if that is files. */
  readonly tlsFiles?: TlsFiles | undefined;
  /** The source of the tokens. A server watches it, and a command keeps the token of its start. */
  readonly tokenFiles?: TokenFiles | undefined;
  /** For the operator: other users of the machine can read a secret. */
  readonly warning?: string | undefined;
  /** Why these secrets cannot start a server. They are enough for a process that only connects. */
  readonly serverProblem?: string | undefined;
}

/** No tokens, no TLS. */
export const NO_SECURITY: Security = { credentials: {}, tokens: undefined, insecure: false };

export function addSecurityOptions(command: Command): Command {
  return command
    .option(
      "--token-file <file>",
      "require this token, and use it to connect to others (or HOLDFAST_TOKEN, HOLDFAST_SECRETS); further lines are accepted too",
    )
    .option("--read-token-file <file>", "tokens that may only read")
    .option("--tls-ca <file>", "use TLS on every port, with this authority (PEM)")
    .option("--tls-cert <file>", "certificate of this process (PEM)")
    .option("--tls-key <file>", "key of the certificate (PEM)")
    .option("--insecure", "let other machines connect without token and TLS");
}

/** The same options as arguments for another process. */
export function securityArguments(flags: SecurityFlags): string[] {
  const { tokenFile, readTokenFile, tlsCa, tlsCert, tlsKey } = flags;
  const named = {
    "--token-file": tokenFile,
    "--read-token-file": readTokenFile,
    "--tls-ca": tlsCa,
    "--tls-cert": tlsCert,
    "--tls-key": tlsKey,
  };
  const given = Object.entries(named).flatMap(([name, file]) => (file === undefined ? [] : [name, file]));
  return flags.insecure === true ? [...given, "--insecure"] : given;
}

/** @throws Error; its message never contains a token */
export function loadSecurity(flags: SecurityFlags, environment: NodeJS.ProcessEnv): Security {
  const inEnvironment = environment["HOLDFAST_TOKEN"];
  const directory = secretsDirectory(environment);
  const paths = directory === undefined ? flags : withSecretsOf(directory, flags, Boolean(inEnvironment));
  const admin = adminTokens(paths, inEnvironment, directory);
  const read = readOnlyTokens(flags, directory);
  const isOpen = admin.tokens.length === 0;
  if (isOpen && flags.readTokenFile !== undefined)
    throw new Error("--read-token-file needs --token-file: without it, every client has full access");
  const tlsFiles = loadTlsFiles(paths);
  tlsFiles?.watch();
  const tokenFiles = isOpen ? undefined : new TokenFiles({ admin, read });
  return {
    credentials: tokenFiles?.credentials(tlsFiles) ?? { tls: tlsFiles },
    tlsFiles,
    tokenFiles,
    tokens: tokenFiles?.accepted,
    insecure: flags.insecure === true,
    warning: warningAbout([admin.file, read.file, paths.tlsKey]),
    serverProblem: serverProblemOf(read) ?? serverProblemOf(admin),
  };
}

/** Why a running process could not start or join again with its files. Never has a secret. */
export function secretProblemOf({ tlsFiles, tokenFiles }: Security): string | undefined {
  const problems = [tlsFiles?.restartProblem(wallClockMs()), tokenFiles?.restartProblem];
  return problems.filter((problem) => problem !== undefined).join("; ") || undefined;
}

function warningAbout(secrets: readonly (string | undefined)[]): string | undefined {
  const files = secrets.filter((file) => file !== undefined && isWorldReadable(file)).join(" ");
  return files === "" ? undefined : `Every user of this machine can read ${files}. Run: chmod o-r ${files}`;
}

/**
 * Only for files that this process may change. Docker and Kubernetes secrets are often
 * world-readable, but the container has no other users, and `chmod` fails there.
 */
function isWorldReadable(file: string): boolean {
  try {
    accessSync(file, constants.W_OK);
    return (statSync(file).mode & constants.S_IROTH) !== 0;
  } catch {
    return false;
  }
}

/**
 * Every server calls this before it listens. Refuses secrets that only suit a client, and refuses
 * to let other machines connect without a token and TLS, unless `--insecure` was given.
 * @throws Error
 */
export function checkBind(host: string, { tokens, credentials, insecure, serverProblem }: Security): void {
  if (serverProblem !== undefined) throw new Error(serverProblem);
  if (insecure || isLoopback(host) || (tokens !== undefined && credentials.tls !== undefined)) return;
  const missing = [
    ...(tokens === undefined ? ["a token (--token-file)"] : []),
    ...(credentials.tls === undefined ? ["TLS (--tls-ca, --tls-cert, --tls-key)"] : []),
  ];
  const text = `with --host ${host}, other machines can connect. This needs ${missing.join(" and ")}`;
  throw new Error(`${text}, or --insecure if the network itself is protected`);
}

const LOOPBACK = new BlockList();
LOOPBACK.addSubnet("127.0.0.0", 8, "ipv4");
LOOPBACK.addAddress("::1", "ipv6");

/** Of all names, only `localhost` counts: the others may be reachable from outside. */
export function isLoopback(host: string): boolean {
  return host === "localhost" || LOOPBACK.check(host, isIPv6(host) ? "ipv6" : "ipv4");
}

interface LoadedTokens extends TokenSource {
  readonly serverProblem?: string;
}

function adminTokens(
  { tokenFile }: SecretPaths,
  inEnvironment: string | undefined,
  directory: string | undefined,
): LoadedTokens {
  if (tokenFile !== undefined) return loadTokens(tokenFile, parseTokens);
  if (inEnvironment) return { tokens: parseTokens(inEnvironment, "HOLDFAST_TOKEN") };
  if (directory === undefined) return { tokens: [] };
  const advice = `copy the cluster's admin token to ${path.join(directory, "token")}`;
  return { tokens: [], serverProblem: `with HOLDFAST_SECRETS, a server needs a token; ${advice}` };
}

/** The directory's file may be missing or empty, and only a server has to be able to read it. */
function readOnlyTokens({ readTokenFile }: SecurityFlags, directory: string | undefined): LoadedTokens {
  if (readTokenFile !== undefined) return { ...loadTokens(readTokenFile, parseTokens), isRequired: true };
  if (directory === undefined) return { tokens: [] };
  const file = path.join(directory, "read-token");
  try {
    return mayExist(file) ? loadTokens(file, parseOptionalTokens) : { tokens: [], file };
  } catch (error) {
    return { tokens: [], serverProblem: (error as Error).message };
  }
}

function loadTokens(file: string, parse: typeof parseTokens): LoadedTokens {
  return { tokens: parse(readSecretFile(file, "token file"), file), file };
}

function serverProblemOf({ tokens, file = "HOLDFAST_TOKEN", serverProblem }: LoadedTokens): string | undefined {
  if (!tokens.some(isAppToken)) return serverProblem;
  return `${file} has an application's token, which cannot start a server; use the admin token`;
}

function loadTlsFiles({ tlsCa, tlsCert, tlsKey }: SecurityFlags): TlsFiles | undefined {
  if (tlsCa === undefined && tlsCert === undefined && tlsKey === undefined) return undefined;
  if (tlsCa === undefined || tlsCert === undefined || tlsKey === undefined)
    throw new Error("TLS needs --tls-ca, --tls-cert and --tls-key: use all three");
  const material = {
    ca: readSecretFile(tlsCa, "authority"),
    cert: readSecretFile(tlsCert, "certificate"),
    key: readSecretFile(tlsKey, "key"),
  };
  try {
    return new TlsFiles({ ca: tlsCa, cert: tlsCert, key: tlsKey }, material);
  } catch (error) {
    const why = (error as Error).message;
    throw new Error(
      `cannot use ${tlsCa}, ${tlsCert} and ${tlsKey} for TLS: ${why}. They must be PEM files, and the key must belong to the certificate`,
    );
  }
}

export function readSecretFile(file: string, what: string): string {
  try {
    return secretText(readFileSync(file));
  } catch (error) {
    throw new Error(`cannot read the ${what} ${file}: ${(error as NodeJS.ErrnoException).code ?? "unknown"}`);
  }
}
