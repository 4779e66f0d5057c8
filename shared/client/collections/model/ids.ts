// The default id of a record: a UUID of version 7 (RFC 9562), which begins with the time. Ids break
// ties in every index, so those of one process ascend, also within a millisecond.
import { randomUUID } from "node:crypto";
import { wallClockMs } from "../../../process/clock.ts";

/** The 12 bits after the version are a counter. */
const TICKS_PER_MS = 4096n;

let lastTick = 0n;

export function newId(): string {
  const tick = BigInt(Math.floor(wallClockMs())) * TICKS_PER_MS;
  lastTick = tick > lastTick ? tick : lastTick + 1n;
  const time = lastTick.toString(16).padStart(15, "0");
  const variantAndRandom = randomUUID().slice(19);
  return `${time.slice(0, 8)}-${time.slice(8, 12)}-7${time.slice(12)}-${variantAndRandom}`;
}
