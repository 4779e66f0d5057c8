// Logs the commands that Redis would have run but the port refuses, and collections that near the
// size limit. Many applications swallow error replies, so this log may be the only trace.
//
// Each context has its own rate limits, so that one application cannot crowd out another. Names and
// keys come from clients, so they are escaped. Other arguments are never logged.
import { isToken } from "../../shared/net/auth.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import { escaped, jsonText, truncate } from "../../shared/text.ts";
import type { LargeCollections } from "./large-collections.ts";

const INTERVAL_MS = 60_000;
const SUBJECTS_MAX = 20;
const KEYS_SHOWN = 3;
const TEXT_CHARS_MAX = 300;

/** EXEC and a DEL in steps put their own words before the cause. */
const REFUSED = /^(?:(?:EXECABORT|UNKNOWN) [^:]*: )?(?:TOO_LARGE|NOPERM) /;
/** The rest of these replies quotes arguments. */
const UNKNOWN_COMMAND = /^ERR unknown (?:command|subcommand|Redis command called from script)/i;

/** Admits each subject once in an interval, and a limited number of subjects. */
class RateLimit {
  readonly #seen = new Set<string>();
  #untilMs = Number.NEGATIVE_INFINITY;

  admits(subject: string): boolean {
    const nowMs = monotonicMs();
    if (nowMs >= this.#untilMs) {
      this.#seen.clear();
      this.#untilMs = nowMs + INTERVAL_MS;
    }
    if (this.#seen.has(subject) || this.#seen.size >= SUBJECTS_MAX) return false;
    this.#seen.add(subject);
    return true;
  }
}

/** A request that got an error reply. All are binary strings. */
export interface FailedRequest {
  /** Undefined if the request was too large to read. */
  readonly name: string | undefined;
  readonly keys: () => readonly string[];
  readonly peer: string;
  readonly error: string;
}

export class Warnings {
  readonly #log: (text: string) => void;
  readonly #large: LargeCollections;
  readonly #hiddenPrefix: string;
  readonly #commands = new RateLimit();
  readonly #collections = new RateLimit();

  constructor(log: (text: string) => void, large: LargeCollections, hiddenPrefix = "") {
    this.#log = log;
    this.#large = large;
    this.#hiddenPrefix = hiddenPrefix;
  }

  failed({ name, keys, peer, error }: FailedRequest): void {
    const why = REFUSED.test(error) ? error : UNKNOWN_COMMAND.exec(error)?.[0];
    if (why === undefined) return;
    const command = name === undefined ? "a request" : commandText(name);
    if (!this.#commands.admits(command)) return;
    const names = [...new Set(keys())];
    const shown = [...names.slice(0, KEYS_SHOWN).map(quoted), ...(names.length > KEYS_SHOWN ? ["…"] : [])];
    const where = shown.length === 0 ? "" : ` on ${shown.join(", ")}`;
    this.#log(`refused ${command}${where} from ${peer}: ${escaped(shortened(why))}`);
  }

  /** The client has closed its socket while requests were waiting to start. */
  abandoned(peer: string): void {
    if (!this.#commands.admits("abandoned")) return;
    this.#log(`the end of a pipeline from ${peer} may not run: the client must read all replies before it closes`);
  }

  /** Gets each value that a transaction reads or tries to write. */
  measure(key: string, stored: string | Uint8Array): void {
    const ratio = this.#large.ratioOf(stored);
    if (ratio === 0) return;
    const name = this.#hiddenPrefix + key;
    this.#large.add(name, ratio);
    const isFull = ratio > 1;
    if (!this.#collections.admits(`${isFull} ${key}`)) return;
    const limit = `its limit of ${this.#large.bytesMax} bytes`;
    const state = isFull
      ? `is full: a write would exceed ${limit}`
      : `has reached ${Math.floor(ratio * 100)} % of ${limit}`;
    this.#log(`the collection ${jsonText(name)} ${state}. Remove members, or keep this data in Redis`);
  }
}

/** A client that is out of step may send its password as a command. */
function commandText(name: string): string {
  return isToken(name) ? "a command with a long name" : jsonText(shortened(name).toLowerCase());
}

function shortened(binary: string): string {
  return truncate(Buffer.from(binary.slice(0, 4 * TEXT_CHARS_MAX), "latin1").toString(), TEXT_CHARS_MAX);
}

function quoted(binary: string): string {
  return jsonText(shortened(binary));
}
