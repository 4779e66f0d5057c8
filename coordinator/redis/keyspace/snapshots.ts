// Reads several keys as they were at one moment. It never fails for contention, and needs no token
// that may write.
//
// Quiet keys are read twice from the storage nodes, which proves that they had their versions
// together (Q7). If any has changed, the leader reads them under their locks, and sends the values
// that differ (T18).
import type { Entry, Level } from "../../../shared/client/client.ts";
import type { GetMessage } from "../../../shared/client/connection/wire.ts";
import { CLIENT_INTERNALS, type ClientInternals } from "../../../shared/client/requests/client-internals.ts";
import { Pacer } from "../../../shared/client/requests/queues/pacer.ts";
import { toEntry } from "../../../shared/client/requests/results.ts";
import { checkKey, NO_OPTIONS } from "../../../shared/client/values/options.ts";
import { KvError } from "../../../shared/errors.ts";
import { ATOMIC_CHECKED_KEYS_MAX, DEADLINE_MS_DEFAULT } from "../../../shared/limits.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import type { GetAnswer } from "../../../shared/protocol/client-messages.ts";
import { BATCH } from "../replies.ts";
import type { Store } from "../store.ts";

/** By key. Null if the key was absent. */
export type Versions = ReadonlyMap<string, string | null>;

/** Gets what was read. A later call for a key replaces the earlier one. @throws KvError */
export type OnEntry = (key: string, entry: Entry | null) => void;

/**
 * `confirmed`: the versions are of one moment. `partial`: more values have changed than an answer
 * holds. `unsupported`: the store cannot tell.
 */
export type Refreshed = "confirmed" | "partial" | "unsupported";

/** Of values that are larger on average, a second read costs more than a request to the leader. */
const READ_TWICE_BYTES_MAX = 8 * 1024;
/** Answers that may be partial before the keys are read in two groups. */
const PARTIAL_ANSWERS_MAX = 3;
/**
 * The least that a request to the leader counts as, in keys. Requests with a common key queue there,
 * in front of its writers, so the others wait here, where they have no deadline.
 */
const REQUEST_KEYS_MIN = 32;

/** The first read has followed the client's earlier calls, so the second needs no place among them. */
const OUT_OF_ORDER = { isReserved: true } as const;

export class Snapshots {
  readonly #kv: Store;
  /** Undefined if the store is not a cluster. */
  readonly #client: ClientInternals | undefined;
  readonly #pacer = new Pacer(ATOMIC_CHECKED_KEYS_MAX);

  constructor(kv: Store) {
    this.#kv = kv;
    this.#client = CLIENT_INTERNALS.get(kv);
  }

  /**
   * Reads distinct keys, in groups of as many as a transaction can check. At level `one`, each key
   * is read by itself.
   * @throws KvError
   */
  async read(keys: readonly string[], level: Level, onEntry: OnEntry): Promise<void> {
    for (const key of keys) checkKey(key);
    const client = this.#client;
    if (client === undefined || level === "one" || keys.length === 1)
      return await forEachKey(keys, async (key) => onEntry(key, await this.#kv.get(key, { consistency: level })));
    for (let at = 0; at < keys.length; at += ATOMIC_CHECKED_KEYS_MAX)
      await this.#readGroup(client, keys.slice(at, at + ATOMIC_CHECKED_KEYS_MAX), level, onEntry);
  }

  async #readGroup(client: ClientInternals, keys: readonly string[], level: Level, onEntry: OnEntry): Promise<void> {
    const { runner, prefix } = client;
    const get = (key: string): GetMessage => ({ op: "get", key, consistency: level });
    const beganAtMs = monotonicMs();
    // In the order of the keys, and not of the answers, because `#settle` may split them.
    const versions = new Map<string, string | null>(keys.map((key) => [key, null]));
    const tombstones = new Map<string, string | undefined>();
    let bytes = 0;
    await forEachKey(keys, (key) =>
      runner.run(get(key), NO_OPTIONS, asItIs, prefix).then((answer) => {
        const entry = toEntry(answer, get(key));
        versions.set(key, entry?.version ?? null);
        if (entry === null) tombstones.set(key, answer?.version);
        else bytes += entry.isText ? entry.text().length : entry.bytes.length;
        onEntry(key, entry);
      }),
    );
    let isSame = bytes <= keys.length * READ_TWICE_BYTES_MAX;
    const compare = (answer: GetAnswer | null, { key }: GetMessage): void => {
      // Without the version of its tombstone, an absent key may have had a value in between.
      if (answer === null || answer.version !== (versions.get(key) ?? tombstones.get(key))) isSame = false;
    };
    if (isSame) await forEachKey(keys, (key) => runner.run(get(key), OUT_OF_ORDER, compare, prefix));
    // In a long stall, such a tombstone could have been purged (N9).
    if (!isSame || monotonicMs() - beganAtMs > DEADLINE_MS_DEFAULT) await this.#settle(versions, onEntry);
  }

  /** Asks the leader until it has sent all values that differ. */
  async #settle(versions: Map<string, string | null>, onEntry: OnEntry): Promise<void> {
    const onChange: OnEntry = (key, entry) => {
      versions.set(key, entry?.version ?? null);
      onEntry(key, entry);
    };
    for (let answers = 0; answers < PARTIAL_ANSWERS_MAX; answers++)
      if ((await this.refresh(versions, onChange)) !== "partial") return;
    const all = [...versions];
    await this.#settle(new Map(all.splice(0, all.length / 2)), onEntry);
    await this.#settle(new Map(all), onEntry);
  }

  /**
   * Lets the leader read the keys under their locks, and passes on those that have another version.
   * @param versions Of at most as many keys as a transaction can check. @throws KvError
   */
  async refresh(versions: Versions, onChange: OnEntry): Promise<Refreshed> {
    if (this.#client === undefined) return "unsupported";
    const { runner, prefix, timeoutMs } = this.#client;
    const checks = Array.from(versions, ([key, version]) => ({ key, version }));
    const ask = () => runner.run({ op: "snapshot", checks }, NO_OPTIONS, asItIs, prefix);
    const answer = await this.#pacer
      .run(Math.max(checks.length, REQUEST_KEYS_MIN), timeoutMs, ask)
      .catch(ifUnsupported);
    if (answer === undefined) return "unsupported";
    for (const { index, found } of answer.changed) {
      const key = checks[index]?.key ?? "";
      if (found !== undefined) onChange(key, toEntry(found, { key, consistency: undefined }));
    }
    return answer.changed.some(({ found }) => found === undefined) ? "partial" : "confirmed";
  }
}

/** Runs a batch of keys at a time, and stops at the first failure. */
export async function forEachKey(keys: readonly string[], each: (key: string) => Promise<void>): Promise<void> {
  for (let at = 0; at < keys.length; at += BATCH) {
    // All have to end first, because they may use the command's reservation.
    const results = await Promise.allSettled(keys.slice(at, at + BATCH).map(async (key) => await each(key)));
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }
}

function asItIs<Answer>(answer: Answer): Answer {
  return answer;
}

/** The leader is of the previous release. @throws any other error */
function ifUnsupported(error: unknown): undefined {
  if (error instanceof KvError && error.code === "UNSUPPORTED_PROTOCOL") return undefined;
  throw error;
}
