// Checks what a leader says about its nodes against the lines that it has received (V10):
//
//   - A node that has been silent for the suspect timeout is not `up`.
//   - One that no witness has reached either is `down` soon after.
//   - Once a node is `down`, only its answer or that of a witness changes that.
//
// Silence counts only while the leader runs.
import type { Coordinator, CoordinatorEvent } from "../../../coordinator/core/coordinator.ts";
import { type Timeouts, timeoutsOf } from "../../../coordinator/core/timeouts.ts";
import { assert } from "../../../shared/assert.ts";
import { HEARTBEAT_MS } from "../../../shared/limits.ts";
import type { Member } from "../../../shared/model/cluster-state.ts";

/** A leader that runs has an event with each heartbeat. */
const GAP_MS_MAX = HEARTBEAT_MS + 1;
/** For a connection that closes at the last moment. */
const MARGIN_MS = 1_000;

interface Observed {
  readonly member: Member;
  /** Since its last line. */
  silentMs: number;
  /** Since its last line, or the last witness that reached it. */
  unreachedMs: number;
  /** Whether it was called down, and has not been reached since. */
  isDown: boolean;
  /** Whether it has answered by its own name since it was called down. */
  isBack: boolean;
}

/** Watches one life of a coordinator. */
export class HonestyCheck {
  readonly #timeouts: Timeouts;
  #nodes: readonly Observed[] = [];
  #epoch: number | undefined;
  #ranAt = 0;

  constructor(electionTimeoutMs: number | undefined) {
    this.#timeouts = timeoutsOf(electionTimeoutMs);
  }

  /** Call this after each event. */
  handled(event: CoordinatorEvent, core: Coordinator, now: number): void {
    const ranMs = now - this.#ranAt > GAP_MS_MAX ? 0 : now - this.#ranAt;
    this.#ranAt = now;
    const known = core.epoch === this.#epoch ? this.#nodes : [];
    this.#epoch = core.epoch;
    this.#nodes = (core.state?.members ?? []).map(
      (member) =>
        known.find((node) => isSame(node.member, member)) ?? {
          member,
          silentMs: 0,
          unreachedMs: 0,
          isDown: false,
          isBack: false,
        },
    );
    for (const node of this.#nodes) {
      observe(node, event, ranMs);
      this.#judge(node, core);
    }
  }

  #judge(node: Observed, core: Coordinator): void {
    const { id } = node.member;
    const state = core.stateOf(id);
    if (state === undefined) return;
    const { suspectMs, downMs } = this.#timeouts;
    assert(state !== "up" || node.silentMs <= suspectMs + 1, `V10: the silent node ${id} is not called up`);
    assert(state === "down" || node.unreachedMs <= downMs + MARGIN_MS, `V10: the dead node ${id} is called down`);
    assert(state === "down" || !node.isDown, `V10: node ${id} stays down without an answer`);
    // A node that answers may be down until its handshake ends, which may be by a timeout.
    node.isBack &&= state === "down" && node.silentMs <= suspectMs;
    node.isDown = state === "down" && node.unreachedMs > 0 && !node.isBack;
  }
}

function observe(node: Observed, event: CoordinatorEvent, ranMs: number): void {
  const { id, address, incarnation } = node.member;
  const line = event.type === "linkLine" ? event : undefined;
  const hasAnswered = line?.address === address;
  const isWitnessed = line?.line["reachable"] === true && line.line["incarnation"] === incarnation;
  node.silentMs = hasAnswered ? 0 : node.silentMs + ranMs;
  node.unreachedMs = hasAnswered || isWitnessed ? 0 : node.unreachedMs + ranMs;
  if (hasAnswered && node.isDown && line.line["node"] === id) node.isBack = true;
  if (hasAnswered || isWitnessed) node.isDown = false;
}

function isSame(one: Member, other: Member): boolean {
  return one.id === other.id && one.incarnation === other.incarnation && one.address === other.address;
}
