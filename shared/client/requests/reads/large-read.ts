// Reads one value from a single replica, chosen round-robin, and connects first if needed.
//
// This serves large values, once a quorum has agreed on the version, and reads at level `one` while
// there is no leader.
import { KvError } from "../../../errors.ts";
import type { ReadResult } from "../../../protocol/node-messages.ts";
import { format, isZero, originOf, RawValue, type WireValue } from "../../../model/record.ts";
import type { CallOptions } from "../../connection/calls.ts";
import type { KnownText } from "./known-text.ts";
import type { SlotMap } from "./slot-map.ts";
import type { Member, NodeSessions } from "../../connection/node-sessions.ts";
import { lifetimeAt } from "../../../model/cluster-time.ts";
import { type Deadline, remainingMs } from "../../waits/deadline.ts";

/** At level `one`, the next node is asked after this time. */
const IMPATIENT_MS = 250;

interface FoundValue {
  readonly value: WireValue;
  readonly version: string;
  /** Undefined: never. */
  readonly expiresAt?: number;
  readonly ttlMs?: number;
}

type Answer = ReadResult & {
  readonly bytesBehind?: string | Uint8Array;
  /** The cluster's time, if the value expires. */
  readonly time?: number;
};

export class LargeReads {
  readonly #table: SlotMap;
  readonly #nodes: NodeSessions;
  #rotation = 0;

  constructor(table: SlotMap, nodes: NodeSessions) {
    this.#table = table;
    this.#nodes = nodes;
  }

  /**
   * Resolves with the value, with null if the key is absent, or with undefined to fall back to the
   * leader.
   * @param version A version's value is immutable, so any replica that has it will do. Undefined:
   * accept what the first replica has (level `one`).
   * @param known Learns which write has stored it, if it is the value.
   */
  async read(
    key: string,
    version: string | undefined,
    deadline: Deadline,
    known?: KnownText,
  ): Promise<FoundValue | null | undefined> {
    const holders = this.#table.of(this.#table.slotOf(key));
    if (holders === undefined) return undefined;
    const { members } = holders;
    const first = this.#rotation++ % members.length;
    for (const member of [...members.slice(first), ...members.slice(0, first)]) {
      const leftMs = remainingMs(deadline);
      if (leftMs < 1 || deadline.signal?.aborted) return undefined;
      const timeoutMs = version === undefined ? Math.min(IMPATIENT_MS, leftMs) : leftMs / 2;
      const found = await this.#ask(member, key, { timeoutMs, signal: deadline.signal });
      if (found === undefined) continue;
      const [value, foundVersion] = [valueIn(found), format(originOf(found))];
      if (version === undefined && value === null) return null;
      if (value === null || (version ?? foundVersion) !== foundVersion) continue;
      known?.fetched(value, { key, version: foundVersion, operation: found.operation });
      return { value, version: foundVersion, ...lifetimeIn(found) };
    }
    this.#table.refresh();
    return undefined;
  }

  async #ask(member: Member, key: string, limits: CallOptions): Promise<Answer | undefined> {
    try {
      const session = await this.#nodes.session(member);
      return await session.call({ op: "read", key, raw: true }, undefined, limits);
    } catch (error) {
      const isSilent = error instanceof KvError && error.code === "TIMEOUT" && !limits.signal?.aborted;
      if (isSilent) this.#nodes.avoid(member);
      return undefined; // the next replica or the leader answers instead
    }
  }
}

/** Null if there is none. */
function valueIn({ version, value, bytesBehind }: Answer): WireValue | null {
  if (isZero(version)) return null;
  return typeof bytesBehind === "object" ? new RawValue(bytesBehind, false) : (bytesBehind ?? value);
}

function lifetimeIn({ expiresAt = 0, time }: Partial<Answer>): Pick<FoundValue, "expiresAt" | "ttlMs"> {
  if (expiresAt === 0) return {};
  return time === undefined ? { expiresAt } : lifetimeAt(expiresAt, time);
}
