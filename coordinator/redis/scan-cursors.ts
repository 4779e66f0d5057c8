// In Redis, the cursor of a scan is a number. In our client library, it is a text with the key
// where the next page begins. The port remembers which number stands for which text.
//
// Another port, or this one after a restart, does not know the number. So each number also has the
// slot, and the scan goes on at the start of that slot. Some keys appear twice then, which Redis
// allows.
import { randomInt } from "node:crypto";
import { SLOTS } from "../../shared/limits.ts";
import { slotIn } from "./keyspace/databases.ts";

const REMEMBERED_MAX = 10_000;
/** Some clients read the number as a float, which is exact up to 2^53. */
const NUMBERS = 2 ** 40;
/** How many slots have a thousand keys. The next page learns a better estimate. */
const SPREAD = 1_280;

export class ScanCursors {
  readonly #texts = new Map<string, string>();

  /** The number for a text, or 0 if the scan is at its end. */
  numberOf(text: string | undefined): string {
    if (text === undefined) return "0";
    const number = String(slotIn(text) + SLOTS * randomInt(1, NUMBERS));
    this.#texts.set(number, text);
    const [oldest = ""] = this.#texts.keys();
    if (this.#texts.size > REMEMBERED_MAX) this.#texts.delete(oldest);
    return number;
  }

  /**
   * The text for a number.
   * @param prefix That of the scan. If it has changed, the text does not fit.
   */
  textOf(number: string, prefix: string): { readonly text: string | undefined; readonly isExact: boolean } {
    if (/^0+$/.test(number)) return { text: undefined, isExact: true };
    const text = this.#texts.get(number);
    const key = /^\d+\.\d+\.(.*)$/s.exec(text ?? "")?.[1] ?? prefix;
    if (text !== undefined && key.startsWith(prefix)) return { text, isExact: true };
    return { text: `${BigInt(number) % BigInt(SLOTS)}.${SPREAD}`, isExact: false };
  }
}
