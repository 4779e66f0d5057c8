// Hides an application's prefix from the users of the shell and of REST, which speak the protocol
// without the client library: adds it to a request, and strips it from answers and errors.
//
// This is not the boundary. Keys on the wire are whole, and the coordinator checks them.

import { KvError } from "../../errors.ts";
import { KEY_BYTES_MAX } from "../../limits.ts";
import { utf8Bytes } from "../../model/record.ts";
import { type FieldSpec, isOperation, OPERATIONS } from "../operations.ts";

type Fields = Readonly<Record<string, unknown>>;

/** The lists in answers that name keys, and the field of an item that has the key. */
const KEY_LISTS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  scan: { entries: "key" },
  watch: { changes: "key" },
  usage: { entries: "name" },
  hotkeys: { reads: "key", writes: "key" },
};

/** The cursor of a scan ends with the last key of its page, if it has one. */
const BEFORE_CURSOR_KEY = /^\d+\.\w+\./;

export class HiddenPrefix {
  readonly #prefix: string;

  /** @param prefix Empty for a client from which nothing is hidden. */
  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  /** @throws KvError if a key is empty, or too long with the prefix */
  wholeKey(key: string): string {
    if (key === "") throw new KvError("BAD_REQUEST", "a key must have at least one character");
    return this.#whole(key, "key");
  }

  /** The request as the coordinator needs it. @throws KvError as `wholeKey` does */
  request<Message extends { readonly op: string }>(message: Message): Message {
    if (this.#prefix === "" || !isOperation(message.op)) return message;
    const sent: Record<string, unknown> = { ...message };
    for (const [name, { type }] of Object.entries<FieldSpec>(OPERATIONS[message.op].fields)) {
      const given = sent[name];
      if (name === "prefix") sent[name] = this.#whole((given as string | undefined) ?? "", "prefix");
      else if (type === "key") sent[name] = this.wholeKey(given as string);
      else if ((type === "checks" || type === "changes") && given !== undefined)
        sent[name] = (given as readonly { key: string }[]).map((one) => ({ ...one, key: this.wholeKey(one.key) }));
    }
    const { cursor } = sent;
    if (isListing(sent) && typeof cursor === "string")
      sent["cursor"] = cursor.replace(BEFORE_CURSOR_KEY, (start) => start + this.#prefix);
    return sent as Message;
  }

  /** Leaves out a key that equals the prefix, because it would be the empty key. */
  answer<Answer extends object>(request: { readonly op: string }, answer: Answer): Answer {
    if (this.#prefix === "") return answer;
    const own = (key: unknown): string => (key as string).slice(this.#prefix.length);
    const shown: Record<string, unknown> = { ...(answer as Fields) };
    for (const name of ["key", "prefix"]) if (name in shown) shown[name] = own(shown[name]);
    for (const [list, field] of Object.entries(KEY_LISTS[request.op] ?? {})) {
      const items = shown[list] as readonly Fields[] | undefined;
      if (items) shown[list] = items.map((item) => ({ ...item, [field]: own(item[field]) })).filter((it) => it[field]);
    }
    if (!isListing(request)) return shown as Answer;
    const { keys, cursor } = shown as { readonly keys: readonly string[]; readonly cursor?: string };
    shown["keys"] = keys.map(own).filter((key) => key !== "");
    if (cursor !== undefined) shown["cursor"] = this.#ownCursor(cursor);
    return shown as Answer;
  }

  /** Messages have their key in double quotes. */
  error<Thrown>(error: Thrown): Thrown | KvError {
    if (this.#prefix === "" || !(error instanceof KvError)) return error;
    const { key, cursor } = error.details;
    const details = {
      ...(typeof key === "string" && { key: key.slice(this.#prefix.length) }),
      ...(typeof cursor === "string" && { cursor: this.#ownCursor(cursor) }),
    };
    return new KvError(error.code, error.message.replace(`"${this.#prefix}`, '"'), { ...error.details, ...details });
  }

  #ownCursor(cursor: string): string {
    const start = BEFORE_CURSOR_KEY.exec(cursor)?.[0];
    return start === undefined ? cursor : start + cursor.slice(start.length + this.#prefix.length);
  }

  #whole(text: string, what: "key" | "prefix"): string {
    const [bytes, bytesMax] = [utf8Bytes(text), KEY_BYTES_MAX - utf8Bytes(this.#prefix)];
    if (bytes <= bytesMax) return this.#prefix + text;
    throw new KvError("TOO_LARGE", `the ${what} has ${bytes} bytes, and this application's limit is ${bytesMax}`);
  }
}

/** The pages of a count have no keys, and their cursors reach no user. */
function isListing({ op, count }: { readonly op?: unknown; readonly count?: unknown }): boolean {
  return op === "scan" && count !== true;
}
