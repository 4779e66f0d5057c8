// Tells whether V8's heap has room. When it is full, V8 aborts the process, and nothing catches
// that.
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

const MIB = 1024 * 1024;
/** From this share of the limit on, V8 also aborts if its collections are slow. */
const NEAR = 0.8;
/** Above the first share, we collect garbage. The gap to the second keeps that rare. */
const [COLLECT, FULL] = [0.97, 0.94];

export class Heap {
  readonly bytesMax = oldSpaceBytesMax();
  #collect: (() => void) | undefined;

  /** @param bytes What the caller may allocate in one piece. */
  hasRoom(bytes: number): boolean {
    const share = (): number => (getHeapStatistics().used_heap_size + bytes) / this.bytesMax;
    const before = share();
    if (before < NEAR) return true;
    this.#collect ??= takeOverCollection();
    if (before < COLLECT) return true;
    this.#collect();
    return share() < FULL;
  }
}

function takeOverCollection(): () => void {
  setFlagsFromString("--no-detect-ineffective-gcs-near-heap-limit");
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc") as () => void;
}

/** V8 only reports its sum with the space for new objects, which cannot keep anything. */
function oldSpaceBytesMax(): number {
  const limit = getHeapStatistics().heap_size_limit;
  const flags = [process.env["NODE_OPTIONS"], ...process.execArgv].join(" ");
  const given = Number([...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1]) * MIB;
  if (given > 0 && given <= limit) return given;
  // By default, that space is a fixed share of the heap, up to a maximum. V8 13 has quadrupled
  // both.
  return limit - Math.min(limit / 40, 48 * MIB) * (Number.parseInt(process.versions.v8) >= 13 ? 4 : 1);
}
