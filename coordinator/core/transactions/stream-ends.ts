// Remembers the latest add to each busy stream, so that the next one needs no listing (S1), and
// continues its series (S5). An entry only counts while the head has the version that it names.
import { equal, type Version } from "../../../shared/model/record.ts";

/** So an add notices restored chunks at the latest after a pause of twice this time. */
const GENERATION_MS = 500;

interface LatestAdd {
  readonly version: Version;
  readonly series: string;
}

export class StreamEnds {
  /** By the key of the head. Two generations, so that expiry costs nothing for each entry. */
  #young = new Map<string, LatestAdd>();
  #old = new Map<string, LatestAdd>();
  #youngSince = 0;

  /** The series of the recent add that has given a head this version, if there was one. */
  seriesOf(head: string, version: Version, now: number): string | undefined {
    this.#expire(now);
    const latest = this.#young.get(head) ?? this.#old.get(head);
    return latest && equal(latest.version, version) ? latest.series : undefined;
  }

  added(head: string, latest: LatestAdd): void {
    this.#young.set(head, latest);
  }

  #expire(now: number): void {
    const ageMs = now - this.#youngSince;
    if (ageMs < GENERATION_MS) return;
    this.#old = ageMs < 2 * GENERATION_MS ? this.#young : new Map<string, LatestAdd>();
    this.#young = new Map();
    this.#youngSince = now;
  }
}
