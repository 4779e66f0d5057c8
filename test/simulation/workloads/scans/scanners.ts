// A client that scans keys: unsorted, and a partition also in both directions. For every key, a
// scan must be as linearizable as a read (C12). So each sorted page, and each whole unsorted scan,
// goes into the history of all clients as one read of each key that it covers.
import { compareKeys } from "../../../../shared/model/record.ts";
import { textOf } from "../../../../shared/model/value.ts";
import type { ScannedEntry } from "../../../../shared/protocol/client-messages.ts";
import { labelOf } from "../large-clients.ts";
import type { Message } from "../../world/network.ts";
import { Process } from "../../world/process.ts";
import type { BeginReading, Reading } from "../quorum-readers.ts";
import { between, chance, pick, type Random } from "../../world/random.ts";
import type { World } from "../../world/world.ts";
import { scanWhole } from "./whole-scan.ts";
import { askPage } from "./ask-page.ts";

const EVERY_MS = 150;
const TIMEOUTS_MS = [300, 1_000];

interface Page {
  readonly entries: readonly ScannedEntry[];
  readonly cursor?: string;
}

export class Scanner {
  violation: string | undefined;
  readonly #world: World;
  readonly #number: number;
  readonly #prefix: string;
  /** In order. */
  readonly #keys: readonly string[];
  readonly #begin: BeginReading;
  readonly #process: Process;
  readonly #random: Random;
  #isOn = true;

  constructor(world: World, number: number, prefix: string, keys: readonly string[], begin: BeginReading) {
    this.#world = world;
    this.#number = number;
    this.#prefix = prefix;
    this.#keys = keys.filter((key) => key.startsWith(prefix)).sort(compareKeys);
    this.#begin = begin;
    this.#process = new Process(`scanner ${number}`, world.timers);
    this.#process.start();
    this.#random = world.stream(this.#process.name);
  }

  stop(): void {
    this.#isOn = false;
  }

  /** Scans again and again. */
  start(): void {
    const { timers } = this.#world;
    const random = this.#random;
    timers.after(random() * 2 * EVERY_MS, () => {
      if (!this.#isOn) return;
      if (!this.#prefix.endsWith("~") || chance(random, 0.3)) return this.#scanUnsorted();
      const reverse = chance(random, 0.5);
      this.#next(
        { reverse, limit: between(random, 1, this.#keys.length) },
        reverse ? this.#keys.toReversed() : this.#keys,
      );
    });
  }

  #scanUnsorted(): void {
    const random = this.#random;
    const prefix = this.#unsortedPrefix();
    const keys = this.#keys.filter((key) => key.startsWith(prefix));
    const reads = keys.map((key) => ({ key, end: this.#begin(key, this.#number) }));
    const options = {
      prefix,
      values: chance(random, 0.5),
      limit: between(random, 1, this.#keys.length),
      timeoutMs: pick(random, TIMEOUTS_MS),
    };
    scanWhole(this.#world, this.#process, options, (found) => {
      // The history has no operation for a key that is present with some value.
      for (const { key, end } of reads)
        if (found && (options.values || !found.has(key))) end(readingOf(found.get(key)));
      this.start();
    });
  }

  /** The scanner's own prefix, or a longer beginning of one key, with any of its stems (N15). */
  #unsortedPrefix(): string {
    const own = this.#prefix.replace(/~$/, "");
    if (own !== this.#prefix || chance(this.#random, 0.4)) return own;
    const [partitionKey = ""] = (pick(this.#random, this.#keys) ?? own).split("~");
    const characters = Array.from(partitionKey.slice(own.length));
    return own + characters.slice(0, between(this.#random, 0, characters.length)).join("");
  }

  /** @param left The keys that the scan has not come to, in its order. */
  #next(options: Message, left: readonly string[]): void {
    const random = this.#random;
    const reads = left.map((key) => this.#begin(key, this.#number));
    const timeoutMs = pick(random, TIMEOUTS_MS);
    askPage(this.#world, this.#process, { prefix: this.#prefix, values: true, timeoutMs, ...options }, (answer) => {
      if (answer["status"] !== "ok") return this.start();
      const { entries, cursor } = answer as unknown as Page;
      if (entries.length > Number(options["limit"]))
        this.violation ??= `scan: a page has ${entries.length} keys, and its limit is ${Number(options["limit"])}`;
      const last = cursor?.split(".").slice(2).join(".");
      const covered = last === undefined ? left.length : left.indexOf(last) + 1;
      this.#check(
        entries.map(({ key }) => key),
        left.slice(0, covered),
      );
      for (const [index, key] of left.slice(0, covered).entries())
        reads[index]?.(readingOf(entries.find((entry) => entry.key === key)));
      if (cursor === undefined) this.start();
      else this.#next({ ...options, cursor }, left.slice(covered));
    });
  }

  #check(found: readonly string[], covered: readonly string[]): void {
    const expected = covered.filter((key) => found.includes(key));
    if (found.join(" ") === expected.join(" ")) return;
    this.violation ??= `scan: ${found.join(", ")} are not in the order or in the part of ${covered.join(", ")}`;
  }
}

function readingOf(entry: ScannedEntry | undefined): Reading {
  return entry
    ? { value: labelOf(textOf(entry.value) ?? ""), version: entry.version }
    : { value: null, version: "0.0" };
}
