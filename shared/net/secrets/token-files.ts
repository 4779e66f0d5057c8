// Hot-reloads the operators' tokens of a process from their files (see polled-files.ts).
//
// A bad file changes nothing, so a server always has an admin token. Only read tokens can all be
// revoked, with a missing or empty file. Each file is judged alone, so a mistake in one does not
// hold up a revocation in the other.

import { isDeepStrictEqual } from "node:util";
import { isAppToken } from "../../model/applications.ts";
import { type Role, ROLES } from "../../protocol/roles.ts";
import { type Credentials, parseOptionalTokens, parseTokens, TokenSet } from "../auth.ts";
import { isPipe, readText, type ReloadLog, schedulePoll } from "./polled-files.ts";
import type { TlsMaterial } from "../sockets.ts";

export interface TokenSource {
  /** What it contains at the start. */
  readonly tokens: readonly string[];
  readonly file?: string;
  /** Whether a start fails if the file is missing or empty. That of admins always does. */
  readonly isRequired?: boolean;
}

/** The tokens in a file, or why it is invalid, for the log. */
type Reading = readonly string[] | string;

interface PolledFile {
  readonly role: Role;
  readonly file: string;
  readonly isRequired: boolean;
  /** By the previous poll. */
  seen: Reading;
  /** The latest reading that was applied or refused. */
  settled: Reading;
}

export class TokenFiles {
  readonly accepted: TokenSet;
  readonly #tokens: Record<Role, readonly string[]>;
  readonly #files: readonly PolledFile[];

  constructor(sources: Readonly<Record<Role, TokenSource>>) {
    this.#tokens = { admin: sources.admin.tokens, read: sources.read.tokens };
    this.accepted = new TokenSet(this.#tokens);
    this.#files = ROLES.flatMap((role) => {
      const { file, tokens, isRequired = false } = sources[role];
      return file === undefined || isPipe(file) ? [] : [{ role, file, isRequired, seen: tokens, settled: tokens }];
    });
  }

  /** Their `token` follows the file, so pass them on without copying. */
  credentials(tls: TlsMaterial | undefined): Credentials {
    const tokens = this.#tokens;
    return {
      get token(): string | undefined {
        return tokens.admin[0];
      },
      tls,
      onReload: (listener) => this.accepted.onChange(listener),
    };
  }

  /** Why the process could not start again with these files. */
  get restartProblem(): string | undefined {
    for (const { file, isRequired, settled } of this.#files) {
      if (typeof settled === "string") return settled;
      if (isRequired && settled.length === 0) return `${file} has no token; add one, or drop --read-token-file`;
    }
    return undefined;
  }

  /** Polls until the process exits, without keeping it alive. */
  watch(): void {
    if (this.#files.length > 0) schedulePoll((log) => this.poll(log).then(() => this.watch()));
  }

  /** Reads the files once. Never rejects. */
  async poll(log: ReloadLog | undefined): Promise<void> {
    for (const polled of this.#files) {
      const found = await readTokens(polled).catch((error: Error) => error.message);
      const isNews = isDeepStrictEqual(found, polled.seen) && !isDeepStrictEqual(found, polled.settled);
      polled.seen = found;
      if (!isNews) continue;
      polled.settled = found;
      this.#apply(polled, log);
    }
  }

  #apply({ role, file, settled }: PolledFile, log: ReloadLog | undefined): void {
    if (typeof settled === "string") return log?.warn(`the previous tokens stay in use: ${settled}`);
    this.#tokens[role] = settled;
    this.accepted.replace(this.#tokens);
    log?.info(`reloaded ${file}: ${settled.length} ${settled.length === 1 ? "token" : "tokens"}`);
  }
}

/** @throws Error; its message never contains a token */
async function readTokens({ role, file }: PolledFile): Promise<string[]> {
  const text = await readText(file).catch((error: NodeJS.ErrnoException) => {
    if (role === "read" && error.code === "ENOENT") return "";
    throw new Error(`${error.message}; correct the file`);
  });
  const tokens = role === "read" ? parseOptionalTokens(text, file) : parseTokens(text, file);
  if (tokens.some(isAppToken)) throw new Error(`${file} has an application's token; remove it`);
  return tokens;
}
