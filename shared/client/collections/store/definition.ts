// Reads and changes the stored definition of a collection: its indexes, and their states (I1, I7).
//
// Every write reads one copy in its transaction, and a change replaces all copies in one commit.
// After that commit, no write that has seen the old definition can commit. So, unlike in F1 (Rae et
// al. 2013), an online change needs neither leases nor a delete-only state.
import { KvError } from "../../../errors.ts";
import { fieldsIn } from "../../../json.ts";
import { quotedKey } from "../../../text.ts";
import type { CommitOptions } from "../../values/options.ts";
import type { Client } from "./client.ts";
import type { Declaration } from "../model/declaration.ts";
import {
  type DeclaredIndex,
  type Definition,
  DEFINITION_COPIES,
  definitionKey,
  FORMAT,
  progressKey,
  rootOf,
  type StoredIndex,
} from "../model/format.ts";
import { PlainView, type TransactionView, type Value, type View } from "./views.ts";

const EMPTY: Definition = { format: FORMAT, minVersion: 0, maxVersion: 0, lastNumber: 0, indexes: [] };

/** A definition as this process has read it. */
export interface Seen {
  readonly definition: Definition;
  /** The stored indexes that this code declares, by name. */
  readonly own: ReadonlyMap<string, StoredIndex>;
  /** Of the copy that was read. */
  readonly version: string | undefined;
}

export class StoredDefinition {
  readonly #client: Client;
  readonly #declaration: Declaration;
  readonly #root: string;
  /** The last text that was parsed, because every write and every list reads it. */
  #parsed: (Omit<Seen, "version"> & { readonly text: string }) | undefined;
  /** The copy that was last seen. All have its version, unless an import or restore wrote them. */
  #latest: Value | undefined;
  /** By copy, as they were seen since the last change. */
  #copies: (Value | undefined)[] = [];

  constructor(client: Client, declaration: Declaration) {
    this.#client = client;
    this.#declaration = declaration;
    this.#root = rootOf(declaration.name);
  }

  /** @throws KvError NOT_READY, OUTDATED */
  async read(view: View): Promise<Seen> {
    const key = definitionKey(this.#root, view.copy);
    const value = await view.get(key);
    // A wrong assumption would make the next read of its copy look like a change.
    if (!view.isAssumed?.(key)) this.#remember(view.copy, value);
    const seen = this.#parse(value);
    if (seen) return seen;
    throw this.#notReady("has no stored definition");
  }

  /** Lets a write assume that the definition is unchanged. No refusal may rest on that. */
  assumeIn(view: TransactionView): void {
    const known = this.#copies[view.copy] ?? this.#commonCopy;
    const parsed = this.#parsed;
    if (!known || known.text !== parsed?.text || parsed.definition.minVersion > this.#declaration.version) return;
    const isReady = this.#declaration.indexes.every(({ name }) => parsed.own.get(name)?.ready);
    if (isReady) view.assume(definitionKey(this.#root, view.copy), known);
  }

  /** Stands for the copies that were not seen, unless those that were have versions of their own. */
  get #commonCopy(): Value | undefined {
    const latest = this.#latest;
    return this.#copies.every((copy) => !copy || copy.version === latest?.version) ? latest : undefined;
  }

  /** A change of one copy outdates all, so that only one write pays for it. */
  #remember(copy: number, value: Value | undefined): void {
    const known = this.#copies[copy];
    if (value?.text !== this.#latest?.text || (known && known.version !== value?.version)) this.#copies = [];
    this.#copies[copy] = value;
    this.#latest = value;
  }

  /** @throws KvError NOT_READY, OUTDATED */
  checkWritable({ definition, own }: Seen): void {
    this.#checkVersion(definition);
    const unenforced = this.#declaration.indexes.find(({ unique, name }) => unique && !own.has(name));
    if (unenforced) throw this.notBuilt(unenforced);
  }

  /** Older code would remove the indexes and fields of newer code. @throws KvError OUTDATED */
  checkIsNewest({ definition: { maxVersion } }: Seen): void {
    const { version } = this.#declaration;
    if (version >= maxVersion) return;
    const advice = "call it from the newer code, or raise version after a rollback";
    throw this.#outdated(`is used by version ${maxVersion}, and this code has ${version}: ${advice}`);
  }

  /** @throws KvError NOT_READY unless the copies agree, or CONDITION_FAILED after a conflict */
  async checkCopies(limits: CommitOptions): Promise<void> {
    const copies = await this.#readCopies(limits);
    if (this.#merge(copies).isWhole) return;
    await this.#commit(copies, undefined, limits); // they may just have been replaced
    throw this.#notReady("has no complete definition");
  }

  /**
   * One attempt to change the definition. It writes nothing if that stays the same.
   * @returns the new one, with the version of copy 0
   * @throws KvError OUTDATED, or CONDITION_FAILED after a conflict
   */
  async change(changed: (now: Seen) => Definition, limits: CommitOptions): Promise<Seen> {
    const copies = await this.#readCopies(limits);
    const { isWhole, now } = this.#merge(copies);
    this.#checkVersion(now.definition);
    const definition = { ...changed(now), maxVersion: Math.max(now.definition.maxVersion, this.#declaration.version) };
    const text = JSON.stringify(definition);
    const unchanged = isWhole && text === copies[0]?.text ? copies[0] : undefined;
    const value = unchanged ?? { text, expiry: {}, version: await this.#commit(copies, text, limits) };
    this.#copies = unchanged ? copies : [];
    this.#latest = value;
    return this.#parse(value) as Seen;
  }

  /** Whether the last read has found a definition, and that lacks the index. */
  hasDropped({ name }: DeclaredIndex): boolean {
    return this.#parse(this.#latest)?.own.has(name) === false;
  }

  notBuilt({ name }: DeclaredIndex): KvError {
    return this.#notReady(`has not built its index ${name}, or has dropped it`, { index: name });
  }

  get #keys(): string[] {
    return Array.from({ length: DEFINITION_COPIES }, (_, copy) => definitionKey(this.#root, copy));
  }

  /** An overloaded leader may refuse a part of the batch in every attempt, but admit single reads. */
  async #readCopies(limits: CommitOptions): Promise<(Value | undefined)[]> {
    const view = new PlainView(this.#client, limits);
    try {
      return await view.getMany(this.#keys);
    } catch (error) {
      if (!(error instanceof KvError) || error.code !== "OVERLOADED") throw error;
    }
    const copies: (Value | undefined)[] = [];
    for (const key of this.#keys) copies.push(await view.get(key));
    return copies;
  }

  /** Validates the copies that were read, and replaces them if there is a text. */
  async #commit(
    copies: readonly (Value | undefined)[],
    text: string | undefined,
    limits: CommitOptions,
  ): Promise<string> {
    const commit = this.#client.atomic();
    for (const [copy, key] of this.#keys.entries()) commit.check(key, copies[copy]?.version ?? null);
    if (text !== undefined) {
      for (const key of this.#keys) commit.put(key, text);
      commit.delete(progressKey(this.#root));
    }
    return (await commit.commit(limits)).version;
  }

  /** Copies differ after a partial import, restore or delete. Then no index can be trusted. */
  #merge(copies: readonly (Value | undefined)[]): { readonly isWhole: boolean; readonly now: Seen } {
    const parsed = copies.map((copy) => this.#parse(copy));
    if (parsed[0] && copies.every((copy) => copy?.text === copies[0]?.text)) return { isWhole: true, now: parsed[0] };
    const all = parsed.map((seen) => seen?.definition ?? EMPTY);
    const newest = all.reduce((one, other) => (other.lastNumber > one.lastNumber ? other : one));
    const definition = {
      ...newest,
      minVersion: Math.max(...all.map(({ minVersion }) => minVersion)),
      maxVersion: Math.max(...all.map(({ maxVersion }) => maxVersion)),
      indexes: newest.indexes.map((index) => ({ ...index, ready: false })),
    };
    return { isWhole: false, now: { definition, own: this.#ownOf(definition), version: undefined } };
  }

  /** @throws KvError OUTDATED */
  #parse(value: Value | undefined): Seen | undefined {
    if (!value) return undefined;
    const { text, version } = value;
    if (this.#parsed?.text !== text) {
      const found = fieldsIn(text) as Partial<Definition>;
      if (Number(found.format) > FORMAT) throw this.#outdated("has a newer format: upgrade the package holdfast");
      if (found.format !== FORMAT || !Array.isArray(found.indexes)) return undefined;
      this.#parsed = { text, definition: found as Definition, own: this.#ownOf(found as Definition) };
    }
    return { definition: this.#parsed.definition, own: this.#parsed.own, version };
  }

  #ownOf({ indexes }: Definition): Map<string, StoredIndex> {
    const identity = ({ name, unique, by, sort }: DeclaredIndex): string => JSON.stringify([name, unique, by, sort]);
    const declared = new Set(this.#declaration.indexes.map(identity));
    return new Map(indexes.filter((index) => declared.has(identity(index))).map((index) => [index.name, index]));
  }

  #checkVersion({ minVersion }: Definition): void {
    const { version } = this.#declaration;
    if (version >= minVersion) return;
    throw this.#outdated(`was pruned by version ${minVersion}, and this code has ${version}: deploy the newer code`);
  }

  #notReady(problem: string, details = {}): KvError {
    return new KvError("NOT_READY", `${this.#title} ${problem}: await its prepare() first`, details);
  }

  #outdated(problem: string): KvError {
    return new KvError("OUTDATED", `${this.#title} ${problem}`);
  }

  get #title(): string {
    return `the collection ${quotedKey(this.#declaration.name)}`;
  }
}
