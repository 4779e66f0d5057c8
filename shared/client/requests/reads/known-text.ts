// The internal option for a get whose caller still has a large text of the key (Q8).
//
// The quorum is asked as always. If it names the write that has stored this text, the value is not
// fetched again. A version does not identify a write, because versions repeat when a cluster goes
// back to old data (W7). So the write's operation id, which is random, has to match, too.
//
// The option is a symbol, like `unordered`.
import type { WireValue } from "../../../model/record.ts";

/** What a node has stored for a key. */
export interface StoredWrite {
  /** In the cluster. The writes of one transaction have the same version and operation id. */
  readonly key: string;
  readonly version: string;
  /** Undefined if the record has none, or the node does not send it. */
  readonly operation: string | undefined;
}

export class KnownText {
  readonly text: string;
  #write: StoredWrite | undefined;

  constructor(text: string) {
    this.text = text;
  }

  /** Call it with a value and a write that are from the same answer. */
  fetched(value: WireValue, write: StoredWrite): void {
    if (value === this.text) this.#write = write;
  }

  isValueOf({ key, version, operation }: StoredWrite): boolean {
    const own = this.#write;
    return own?.key === key && own.version === version && operation !== undefined && own.operation === operation;
  }
}

const KNOWN = Symbol("known text");

export function knowing<const Options extends object>(options: Options, known: KnownText | undefined): Options {
  return known === undefined ? options : { ...options, [KNOWN]: known };
}

export function knownTextIn(options: object): KnownText | undefined {
  return (options as { readonly [KNOWN]?: KnownText })[KNOWN];
}
