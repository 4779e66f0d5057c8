// Builds a script's reply from the pieces that prelude/run.lua sends in depth-first order.
//
// It counts as it goes, because a small table can refer to the same string or table many times.
import { REPLY_BYTES_MAX, REPLY_TOO_LARGE, RedisError, type Reply, replyBytes } from "../resp.ts";
import { decodeDouble } from "./abi.ts";
import { toLong } from "./integers.ts";
import type { Sent } from "./vm.ts";

const LEVELS_MAX = 100;

type Piece = Exclude<Sent, "argument">;

export class ReplyBuilder {
  bytes = 0;
  /** The items of the table that is being sent, or the whole reply. */
  #items: Reply[] = [];
  readonly #enclosing: Reply[][] = [];

  get reply(): Reply {
    return this.#items[0] ?? null;
  }

  /** @throws RedisError if the reply is too large */
  add(piece: Piece, text: string): void {
    if (piece === "open") {
      if (this.#enclosing.push(this.#items) > LEVELS_MAX)
        throw new RedisError(`ERR the reply has more than ${LEVELS_MAX} levels`);
      this.#items = [];
      return;
    }
    this.bytes += replyBytes(text);
    if (this.bytes > REPLY_BYTES_MAX) throw new RedisError(REPLY_TOO_LARGE.error);
    const reply = this.#replyOf(piece, text);
    this.#items.push(reply);
  }

  #replyOf(piece: Exclude<Piece, "open">, text: string): Reply {
    switch (piece) {
      case "string":
        return text;
      case "integer":
        return integerOf(decodeDouble(text));
      case "double":
        return doubleOf(decodeDouble(text));
      case "null":
        return null;
      case "status":
        return { status: untilNul(text).replace(/[\r\n]/g, " ") };
      case "error":
        return { error: withoutFinalLineBreaks(untilNul(text)), isFromScript: true };
      case "verbatim":
        return { text };
      case "array":
        return this.#close();
      case "set":
        return setOf(this.#close());
      case "map":
        return mapOf(this.#close());
    }
  }

  #close(): Reply[] {
    const items = this.#items;
    this.#items = this.#enclosing.pop() ?? [];
    return items;
  }
}

/** Redis treats the text of a status or an error as a C string. */
export function untilNul(text: string): string {
  return text.split("\0", 1)[0] ?? "";
}

function withoutFinalLineBreaks(text: string): string {
  let end = text.length;
  while (text[end - 1] === "\r" || text[end - 1] === "\n") end--;
  return text.slice(0, end);
}

function integerOf(number: number): Reply {
  return Number.isSafeInteger(number) ? number : toLong(number);
}

function doubleOf(double: number): Reply {
  return Number.isNaN(double) ? "nan" : { double };
}

/** Different Lua values can become the same reply, such as 1 and 1.5. A `Set` would lose one. */
function setOf(members: readonly Reply[]): Reply {
  const set = new Set(members);
  return set.size === members.length ? set : members;
}

/** @param items Alternating keys and values. They stay a flat array unless all keys are strings. */
function mapOf(items: readonly Reply[]): Reply {
  const map = new Map<string, Reply>();
  for (let at = 0; at < items.length; at += 2) {
    const key = items[at];
    if (typeof key !== "string") return items;
    map.set(key, items[at + 1] ?? null);
  }
  return map;
}
