// The file `position` records how long the log was when a node started or stopped. Without it, a
// log that is cut short or deleted would look like a shorter one, and a damaged last batch like a
// torn write. It also has a copy of the node's identity and vote for salvage, because until the
// first checkpoint they are only in the log.
//
// The position is a lower bound: only durable records count, and a log never shrinks. So a file
// that is outdated, damaged or missing can miss a loss, but never invents one.

import { join } from "node:path";
import type { Incarnation } from "../../../shared/model/record.ts";
import { checkedFieldsInFile, withChecksum } from "../../../shared/process/checked-json.ts";
import { POSITION_FILE } from "../../../shared/process/data-directory.ts";
import { renameFile } from "../../../shared/process/file-system.ts";
import { clearInterval, setInterval } from "../../../shared/process/timers.ts";
import { writeForOwner } from "../../../shared/process/ownership.ts";
import type { ControlState, Engine } from "../engine.ts";

const CHECK_MS = 1_000;

export type Membership = Pick<ControlState, "identity" | "fence" | "voter">;
export type PositionSource = Pick<Engine, "position" | "recovered">;

export interface RecordedPosition {
  readonly file: string;
  readonly incarnation: Incarnation;
  readonly position: number;
  /** Releases up to 0.6.0 do not write it. */
  readonly membership?: Membership;
}

/** The content of the file. */
export function positionRecord({ position, recovered: { identity, fence, voter } }: PositionSource): object {
  const record = { format: 1, incarnation: identity.incarnation, position, membership: { identity, fence, voter } };
  return withChecksum(record);
}

/** Those that are intact. @param others Files outside the directory. */
export function readPositions(directory: string, others: readonly string[] = []): RecordedPosition[] {
  return [join(directory, POSITION_FILE), ...others].flatMap((file) => {
    const record = checkedFieldsInFile(file);
    const { format, incarnation, position } = record;
    if (format !== 1 || typeof incarnation !== "string" || typeof position !== "number") return [];
    return [{ ...record, file, incarnation: incarnation as Incarnation, position }];
  });
}

/** Writes the file now, and whenever the node's membership has changed. */
export class PositionRecorder {
  readonly #file: string;
  readonly #engine: PositionSource;
  readonly #timer = setInterval(() => this.#recordChange(), CHECK_MS).unref();
  #recorded: Membership | undefined;
  #writing: Promise<void> | undefined;

  constructor(directory: string, engine: PositionSource) {
    this.#file = join(directory, POSITION_FILE);
    this.#engine = engine;
    this.#recordChange();
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await this.#writing;
  }

  /** Best effort: the disk may be full. */
  async record(): Promise<void> {
    const text = `${JSON.stringify(positionRecord(this.#engine))}\n`;
    const temporary = `${this.#file}.tmp`;
    try {
      await writeForOwner(temporary, text, { flush: true });
      await renameFile(temporary, this.#file);
    } catch {
      // The old file is still a lower bound.
    }
  }

  #recordChange(): void {
    const { identity, fence, voter } = this.#engine.recovered;
    const last = this.#recorded;
    if (this.#writing || (last?.identity === identity && last.fence === fence && last.voter === voter)) return;
    this.#recorded = { identity, fence, voter };
    this.#writing = this.record().finally(() => (this.#writing = undefined));
  }
}
