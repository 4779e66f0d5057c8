// The node's side of slot migration, and the execution of batches. The role for a slot is none, a
// member, or `incoming` while it receives a copy. The leader changes it in steps (M1 to M5):
//
//   new node:  incoming → (copies the data) → copied → install → member
//   old node:  member → seal → drop → none
//
// A node that leaves a slot may keep a stale copy (M6). It has the role none, so it answers
// nothing, and is marked as `copied`.
//
// Each step is one durable batch. One message covers many slots. Each slot accepts the step or
// refuses it with an error code.

import { unreachable } from "../../shared/assert.ts";
import { type ErrorCode, KvError } from "../../shared/errors.ts";
import { BATCH_LINE_BYTES } from "../../shared/limits.ts";
import type {
  BatchRequest,
  DataOp,
  DataOpOf,
  OpResult,
  ReadOp,
  ReadResult,
  RolesResult,
  SlotsOp,
  SlotsResult,
  WriteOp,
} from "../../shared/protocol/node-messages.ts";
import { equal, format, highest, isZero, type Stamp, ZERO } from "../../shared/model/record.ts";
import type { ControlRecord, Engine, SlotRole } from "../engine/engine.ts";
import type { Control } from "./control.ts";
import { type WaitPosition, notOwner, resultBytes, refuse, type Registers } from "./registers.ts";
import { digest, list } from "./transfer.ts";

type Verdict = "done" | "nothing" | ErrorCode;
type StepOp = SlotsOp | DataOpOf<"install">;

const ROLE_AFTER: Readonly<Record<StepOp["op"], SlotRole>> = {
  incoming: "incoming",
  copied: "incoming",
  install: "member",
  seal: "member",
  drop: "none",
};

/** Applies one step of a migration (M1 to M5) to many slots. */
function changeSlots(control: Control, op: StepOp, wait: WaitPosition): SlotsResult {
  const { op: step, stamp } = op;
  const wipe = step !== "install"; // N7
  return changeEach(
    op.slots,
    (slot) => judgeStep(control, op, slot),
    (slots) => {
      if (step === "copied") return wait.raiseTo(control.append([{ type: "copied", slots, stamp }]));
      const kept = slots.filter((slot) => isKept(control, op, slot));
      const others = slots.filter((slot) => !isKept(control, op, slot));
      const records = kept.length > 0 ? keepingRecords(control, op, kept) : [];
      if (others.length > 0) records.push({ type: "role", slots: others, role: ROLE_AFTER[step], stamp, wipe });
      wait.raiseTo(control.append(records));
    },
  );
}

function keepsCopy(op: StepOp): boolean {
  return "keepsCopy" in op && op.keepsCopy === true;
}

/** M6: only a whole copy is worth keeping. */
function isKept(control: Control, op: StepOp, slot: number): boolean {
  const { role, copied } = control.slot(slot);
  return keepsCopy(op) && (role === "member" || copied);
}

/** A stale copy has its last stamp in use as `since`, so that the leader can choose the newest. */
function keepingRecords(control: Control, { op: step, stamp }: StepOp, slots: readonly number[]): ControlRecord[] {
  const sinceOf = (slot: number): Stamp => {
    const state = control.slot(slot);
    if (step === "incoming") return stamp;
    return state.role === "member" ? state.stamp : state.since;
  };
  const role = ROLE_AFTER[step];
  const groups = stampRecords(new Map(slots.map((slot) => [slot, sinceOf(slot)])));
  return [
    ...groups.map((group): ControlRecord => ({ ...group, type: "role", role, wipe: false })),
    { type: "stamp", slots, stamp },
    { type: "copied", slots, stamp },
  ];
}

/** Whether the step changes the slot. */
function judgeStep(control: Control, op: StepOp, slot: number): Verdict {
  const { role, since, copied } = control.slot(slot);
  const order = control.compareStamp(slot, op.stamp);
  if (order < 0) return "STALE_SLOT";
  const isNew = order > 0;
  switch (op.op) {
    case "seal":
      // Sealing only raises the stamp, which `raiseStamps` has already done.
      return role === "member" ? "nothing" : "NOT_OWNER";
    case "incoming":
      if (keepsCopy(op) && !isKept(control, op, slot)) return "NOT_OWNER";
      // Allowed from any role at a higher stamp. At the same stamp, only a retry is allowed (N7).
      if (isNew) return "done";
      return role === "incoming" && equal(since, op.stamp) ? "nothing" : "NOT_OWNER";
    case "drop":
      return role === "none" && !isNew && !copied ? "nothing" : "done";
    case "copied":
      if (role !== "incoming" || !equal(since, op.stamp)) return "NOT_OWNER";
      return copied ? "nothing" : "done";
    case "install":
      if (role === "member") return isNew ? "done" : "nothing";
      // The leader commits a stamp only after the new members have confirmed `copied` at it (N7).
      if (role === "incoming") return equal(since, op.committed) ? "done" : "NOT_OWNER";
      // A slot that never had a role cannot hold old data, whatever stamps it has seen.
      return op.first === true && isZero(since) ? "done" : "NOT_OWNER";
  }
}

/** M3: removes keys from an incoming slot. */
function remove(control: Control, { slot, stamp, keys }: DataOpOf<"remove">, wait: WaitPosition): OpResult {
  const { role, since } = control.slot(slot);
  if (role !== "incoming" || !equal(since, stamp)) return notOwner(slot);
  wait.raiseTo(control.append([{ type: "remove", slot, keys }]));
  return { status: "ok" };
}

/** N9: a new purge may only begin while the slot is sealed at exactly this stamp. */
function purge(control: Control, op: DataOpOf<"purge">, wait: WaitPosition): SlotsResult {
  const { slots, stamp, upTo, repeated = false } = op;
  const judge = (slot: number): Verdict => {
    const state = control.slot(slot);
    if (state.role !== "member") return "NOT_OWNER";
    return equal(control.minStamp(slot), stamp) && (repeated || equal(state.stamp, stamp)) ? "done" : "NOT_SEALED";
  };
  return changeEach(slots, judge, (sealed) =>
    wait.raiseTo(control.append(sealed.map((slot) => ({ type: "purge", slot, upTo })))),
  );
}

/** The slots that have a role. Slots in the same state share one entry. */
function roles(control: Control): RolesResult {
  const groups = new Map<string, RolesResult["roles"][number] & { slots: number[] }>();
  control.state.slots.forEach(({ role, stamp, since, copied }, slot) => {
    if (role === "none" && isZero(stamp)) return;
    const name = `${role} ${format(stamp)} ${format(since)} ${copied}`;
    const group = groups.get(name);
    if (group) group.slots.push(slot);
    else groups.set(name, { role, stamp, since, copied, slots: [slot] });
  });
  return { status: "ok", roles: [...groups.values()] };
}

/** Asks `judge` about each slot, changes those that need it, and lists those that refused. */
function changeEach(
  slots: readonly number[],
  judge: (slot: number) => Verdict,
  change: (slots: readonly number[]) => void,
): SlotsResult {
  const changed: number[] = [];
  const refused: [number, ErrorCode][] = [];
  for (const slot of slots) {
    const verdict = judge(slot);
    if (verdict === "done") changed.push(slot);
    else if (verdict !== "nothing") refused.push([slot, verdict]);
  }
  if (changed.length > 0) change(changed);
  return refused.length > 0 ? { status: "ok", refused } : { status: "ok" };
}

// Runs the operations of one batch. The batch was already checked: it is for this node, and from
// the current leader.

/** Operations on single keys. Compact requests have no others. */
type RegisterOp = ReadOp | WriteOp;

/** From this number on, it is faster to look up all registers together. */
const LOCATED_MIN = 4;
/** Finding and checking a large value costs this fraction of sending it. */
const LEFT_OUT_SHARE = 1 / 16;

/** A refusal that carries a record's metadata without its value (Q8). */
function leftOut(result: OpResult): OpResult {
  const { status: _status, value: _value, ...found } = result as ReadResult;
  return refuse("TOO_LARGE", "the value is larger than valueBytesMax", { found });
}

export class BatchOperations {
  readonly #engine: Engine;
  readonly #control: Control;
  readonly #registers: Registers;

  constructor(engine: Engine, control: Control, registers: Registers) {
    this.#engine = engine;
    this.#control = control;
    this.#registers = registers;
  }

  /**
   * N6: raises the stamps of slots for which the request has a newer one.
   * @returns the log position to wait for before the operations may run
   */
  raiseStamps(ops: readonly DataOp[]): number {
    this.#raiseNewer(ops);
    // Usually no slot is changing.
    if (this.#control.slotsDurableAt <= this.#control.durable) return 0;
    let durableAt = 0;
    for (const op of ops) {
      forEachSlot(op, (slot) => {
        const position = this.#control.slotDurableAt(slot);
        if (position > durableAt) durableAt = position;
      });
    }
    return durableAt;
  }

  #raiseNewer(ops: readonly DataOp[]): void {
    let raised: Map<number, Stamp> | undefined;
    const note = (slot: number, stamp: Stamp): void => {
      if (this.#control.compareStamp(slot, stamp) <= 0) return;
      raised ??= new Map();
      raised.set(slot, highest(stamp, raised.get(slot) ?? ZERO));
    };
    for (const op of ops) {
      // This covers nearly all operations.
      if ((op.op === "read" || op.op === "write") && this.#control.compareStamp(op.slot, op.stamp) <= 0) continue;
      forEachStamp(op, note); // N6
    }
    if (raised) this.#control.append(stampRecords(raised));
  }

  /**
   * Runs the operations in order.
   * @param wait Is raised to the log position that the answer has to wait for.
   * @returns one result per operation, but at least one. It stops early if the values exceed the
   * size of an answer, and the sender then requests the rest again.
   */
  run(
    { form, ops, valueBytesMax }: Pick<BatchRequest, "form" | "ops" | "valueBytesMax">,
    wait: WaitPosition,
  ): OpResult[] {
    const handles = form !== "ops" && ops.length >= LOCATED_MIN ? this.#engine.locate(ops as RegisterOp[]) : undefined;
    const results: OpResult[] = [];
    let bytes = 0;
    for (const op of ops) {
      let result = this.#tryOne(op, wait, handles?.[results.length], valueBytesMax);
      if (op.op === "read") {
        const weight = resultBytes(result);
        const isTooLarge = valueBytesMax !== undefined && weight > valueBytesMax;
        if (isTooLarge) result = leftOut(result);
        bytes += isTooLarge ? weight * LEFT_OUT_SHARE : weight;
      }
      if (bytes > BATCH_LINE_BYTES && results.length > 0) return results;
      results.push(result);
    }
    return results;
  }

  /** Damage fails only the operation that meets it. */
  #tryOne(op: DataOp, wait: WaitPosition, handle: number | undefined, valueBytesMax: number | undefined): OpResult {
    try {
      return this.#runOne(op, wait, handle, valueBytesMax);
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      return refuse(error.code, error.message, error.details);
    }
  }

  /**
   * @param handle From `Engine.locate`.
   * @param valueBytesMax Larger values will be left out.
   */
  #runOne(op: DataOp, wait: WaitPosition, handle: number | undefined, valueBytesMax: number | undefined): OpResult {
    switch (op.op) {
      case "read":
        return this.staleRefusal(op.slot, op.stamp) ?? this.#registers.read(op, handle, valueBytesMax);
      case "write":
      case "copy":
        return this.staleRefusal(op.slot, op.stamp) ?? this.#registers.write(op, wait, handle);
      case "seal":
      case "incoming":
      case "copied":
      case "drop":
      case "install":
        return changeSlots(this.#control, op, wait);
      case "remove":
        return this.staleRefusal(op.slot, op.stamp) ?? remove(this.#control, op, wait);
      case "purge":
        return purge(this.#control, op, wait);
      case "digest":
        return this.#firstStaleRefusal(op.slots, op.stamps) ?? digest(this.#engine, this.#control, op);
      case "list":
        return this.#firstStaleRefusal(op.slots, op.stamps) ?? list(this.#engine, this.#control, op);
      case "receipts":
        return this.#registers.receipts.page(op);
      case "roles":
        wait.raiseTo(this.#control.appended); // N3
        return roles(this.#control);
      case "pull":
      case "scrub":
      case "heal":
        return refuse("BAD_REQUEST", `${op.op}: must be the only operation of its line`);
      default:
        return unreachable(op);
    }
  }

  /** N6: refuses an operation whose stamp is older than the slot's. */
  staleRefusal(slot: number, stamp: Stamp): OpResult | undefined {
    const control = this.#control;
    if (control.compareStamp(slot, stamp) >= 0) return undefined;
    const floor = control.minStamp(slot);
    return refuse("STALE_SLOT", `slot ${slot} is at stamp ${format(floor)}`, { stamp: floor });
  }

  #firstStaleRefusal(slots: readonly number[], stamps: readonly Stamp[]): OpResult | undefined {
    for (const [index, slot] of slots.entries()) {
      const refusal = this.staleRefusal(slot, stamps[index] ?? ZERO);
      if (refusal) return refusal;
    }
    return undefined;
  }
}

/**
 * Visits the stamps that raise a slot's stamp by themselves. The other steps do it together with
 * the role (N7).
 */
function forEachStamp(op: DataOp, visit: (slot: number, stamp: Stamp) => void): void {
  if (op.op === "read" || op.op === "write" || op.op === "copy" || op.op === "remove") visit(op.slot, op.stamp);
  else if (op.op === "seal") for (const slot of op.slots) visit(slot, op.stamp);
  else if (op.op === "digest" || op.op === "list")
    op.slots.forEach((slot, index) => visit(slot, op.stamps[index] ?? ZERO));
}

function forEachSlot(op: DataOp, visit: (slot: number) => void): void {
  if (op.op === "roles" || op.op === "scrub" || op.op === "receipts") return;
  if ("slot" in op) visit(op.slot);
  else for (const slot of op.slots) visit(slot);
}

/** Slots with the same new stamp share one record. */
function stampRecords(raised: ReadonlyMap<number, Stamp>): Extract<ControlRecord, { type: "stamp" }>[] {
  const byStamp = new Map<string, { type: "stamp"; slots: number[]; stamp: Stamp }>();
  for (const [slot, stamp] of raised) {
    const name = format(stamp);
    const record = byStamp.get(name);
    if (record) record.slots.push(slot);
    else byStamp.set(name, { type: "stamp", slots: [slot], stamp });
  }
  return [...byStamp.values()];
}
