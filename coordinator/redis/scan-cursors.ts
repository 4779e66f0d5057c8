// Maps the numeric cursors of SCAN to the client library's cursors, which are texts that contain
// the next key.
//
// Another port, or this one after a restart, does not have the mapping. So the number also encodes
// the slot, and the scan resumes at the start of that slot. That returns some keys twice, which
// Redis allows.
import { randomInt } from "node:crypto";
import { SLOTS } from "../../shared/limits.ts";
import { slotIn } from "./keyspace/databases.ts";

const CURSORS_MAX = 10_000;
/** Some clients read the number as a float, which is exact up to 2^53. */
const NUMBERS = 2 ** 40;
/** A first guess at how many slots hold a thousand keys. The next page corrects it. */
const SPREAD = 1_280;

export class ScanCursors {
  readonly #texts: Map<string, string>;
  readonly #owner: string;
  readonly #hiddenPrefix: string;

  /**
   * @param texts Applications share one map, so that its limit bounds the port's memory.
   * @param owner No other owner can use these cursors.
   * @param hiddenPrefix What the client library adds to keys. The key in a cursor has it.
   */
  constructor(texts = new Map<string, string>(), owner = "", hiddenPrefix = "") {
    this.#texts = texts;
    this.#owner = owner;
    this.#hiddenPrefix = hiddenPrefix;
  }

  /** Returns 0 if the scan is complete. */
  numberOf(text: string | undefined): string {
    if (text === undefined) return "0";
    const number = String(slotIn(text) + SLOTS * randomInt(1, NUMBERS));
    this.#texts.set(`${this.#owner} ${number}`, text);
    const [oldest = ""] = this.#texts.keys();
    if (this.#texts.size > CURSORS_MAX) this.#texts.delete(oldest);
    return number;
  }

  /** @param prefix The scan's prefix. A cursor from a scan with another one is not used. */
  textOf(number: string, prefix: string): { readonly text: string | undefined; readonly isExact: boolean } {
    if (/^0+$/.test(number)) return { text: undefined, isExact: true };
    const text = this.#texts.get(`${this.#owner} ${number}`);
    const whole = this.#hiddenPrefix + prefix;
    const key = /^\d+\.\d+\.(.*)$/s.exec(text ?? "")?.[1] ?? whole;
    if (text !== undefined && key.startsWith(whole)) return { text, isExact: true };
    return { text: `${BigInt(number) % BigInt(SLOTS)}.${SPREAD}`, isExact: false };
  }
}
