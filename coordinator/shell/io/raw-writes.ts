// Notices when a command writes the keys of a collection directly, so that it ends with a repair.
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
  isOutOfReach,
  wholeRoot,
} from "../../records/keys.ts";
import type { Target } from "../records/action.ts";

/** Keys of other programs may have the same shape, under any number of names. */
const PROBES_KEPT_MAX = 1_000;

interface Write {
  readonly at: CollectionKey;
  readonly value: unknown;
}

export type Read = (key: string) => Promise<{ readonly value: WireValue } | null>;

export class RawWrites {
  readonly #read: Read;
  /** Whether a definition is stored, by root. */
  readonly #probes = new Map<string, Promise<boolean>>();
  /** By root. Each has a tenant if all its writes were to that one. */
  readonly #written = new Map<string, Target>();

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

  get unrepaired(): Target[] {
    return [...this.#written.values()];
  }

  repaired({ prefix = "", name }: Target): void {
    this.#written.delete(wholeRoot({ prefix, name }));
  }

  /** As it was before the command's first write to the collection. @throws KvError */
  hasDefinition(at: CollectionKey): Promise<boolean> {
    const root = wholeRoot(at);
    let probe = this.#probes.get(root);
    if (!probe) {
      if (this.#probes.size === PROBES_KEPT_MAX) this.#probes.clear();
      probe = this.#probe(firstDefinitionKey(at));
      this.#probes.set(root, probe);
    }
    return probe;
  }

  async #probe(key: string): Promise<boolean> {
    try {
      return isDefinition((await this.#read(key))?.value);
    } catch (error) {
      if (isOutOfReach(error)) return false;
      throw error;
    }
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
    const [known, tenant] = [this.#written.get(root), "tenant" in at ? at.tenant : undefined];
    const isOnlyTenant = !known || known.tenant === tenant;
    this.#written.set(root, { name: at.name, prefix: at.prefix, ...(isOnlyTenant && { tenant }) });
  }

  async #isCollection({ at, value }: Write): Promise<boolean> {
    if (at.kind === "definition" && isDefinition(value)) return true;
    // A failed read must neither stop the write, nor suppress the repair.
    return await this.hasDefinition(at).catch(() => true);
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
