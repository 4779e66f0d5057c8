// Notices when a command writes the keys of a collection directly, which bypasses its indexes.
//
// All requests of a command pass through here. Only a key with the shape of a collection's costs a
// request: one read of the definition, before the command can delete that.
import { KvError } from "../../../shared/errors.ts";
import { isWireValue, type WireValue } from "../../../shared/model/record.ts";
import { textOf } from "../../../shared/model/value.ts";
import type { CoordinatorMessage } from "../../../shared/protocol/client-messages.ts";
import { changesKeys } from "../../../shared/protocol/operations.ts";
import {
  type CollectionKey,
  collectionKeyOf,
  definitionIn,
  firstDefinitionKey,
  wholeRoot,
} from "../../records/keys.ts";
import { escaped } from "../text.ts";
import { commandFor } from "./records/action.ts";

/** Keys of other programs may have the same shape, under any number of names. */
const PROBES_KEPT_MAX = 1_000;
const WARNINGS_MAX = 100;

interface Write {
  readonly at: CollectionKey;
  readonly value: unknown;
}

type Read = (key: string) => Promise<{ readonly value: WireValue } | null>;

export class RawWrites {
  readonly #read: Read;
  /** Whether a definition is stored, by root. */
  readonly #probes = new Map<string, Promise<boolean>>();
  /** One key of each collection, by root: of its definition, if that was written. */
  readonly #written = new Map<string, CollectionKey>();

  constructor(read: Read) {
    this.#read = read;
  }

  observe<Answer>(message: CoordinatorMessage, send: () => Promise<Answer>): Promise<Answer> {
    const writes = writesOf(message);
    return writes.length === 0 ? send() : this.#sendNoted(writes, send);
  }

  /** A collection that was replaced or deleted as a whole needs no repair. */
  replacedPrefix(prefix: string): void {
    for (const root of this.#written.keys()) if (root.startsWith(prefix)) this.#written.delete(root);
  }

  /** Each is returned once. */
  takeWarnings(): string[] {
    const warnings = [...this.#written.values()].map(warningOf);
    this.#written.clear();
    return warnings.length < WARNINGS_MAX ? warnings : [...warnings, "Further collections may need a repair, too."];
  }

  async #sendNoted<Answer>(writes: readonly Write[], send: () => Promise<Answer>): Promise<Answer> {
    const exists = await Promise.all(writes.map((write) => this.#isCollection(write)));
    let mayBeApplied = true;
    try {
      return await send();
    } catch (error) {
      mayBeApplied = !(error instanceof KvError) || error.outcome === "unknown";
      throw error;
    } finally {
      for (const [place, { at }] of writes.entries()) if (mayBeApplied && exists[place]) this.#note(at);
    }
  }

  #note(at: CollectionKey): void {
    const root = wholeRoot(at);
    if (this.#written.has(root) ? at.kind === "definition" : this.#written.size < WARNINGS_MAX)
      this.#written.set(root, at);
  }

  async #isCollection({ at, value }: Write): Promise<boolean> {
    if (at.kind === "definition" && isDefinition(value)) return true;
    const root = wholeRoot(at);
    let probe = this.#probes.get(root);
    if (!probe) {
      if (this.#probes.size === PROBES_KEPT_MAX) this.#probes.clear();
      // A failed read must neither stop the write, nor suppress its warning.
      probe = this.#read(firstDefinitionKey(at)).then(
        (found) => isDefinition(found?.value),
        () => true,
      );
      this.#probes.set(root, probe);
    }
    return await probe;
  }
}

function writesOf(message: CoordinatorMessage): Write[] {
  if (!changesKeys(message.op)) return [];
  const changes: readonly object[] = message.op === "atomic" ? (message.changes ?? []) : [message];
  return changes.flatMap(({ key, value }: { readonly key?: string; readonly value?: unknown }) => {
    const at = key === undefined ? undefined : collectionKeyOf(key);
    return at ? [{ at, value }] : [];
  });
}

function isDefinition(value: unknown): boolean {
  return isWireValue(value) && definitionIn(textOf(value)) !== undefined;
}

function warningOf({ kind, name, prefix }: CollectionKey): string {
  const run = kind === "definition" ? "Call the application's prepare(), and then run" : "Run";
  return escaped(
    `Warning: this bypassed the indexes of the collection ${prefix}${name}. ${run} ${commandFor({ name, prefix }, "repair")}.`,
  );
}
