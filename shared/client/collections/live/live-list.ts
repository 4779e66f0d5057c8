// `watch` of a collection: reads a list again whenever a change may have reached its page (I13).
import { createHash } from "node:crypto";
import { types } from "node:util";
import { LiveLoop } from "../../watches/live-loop.ts";
import type { KvError } from "../../../errors.ts";
import type { Fields } from "../../../json.ts";
import { LIVE_LIST_PAUSE_MS, LIVE_LIST_READS_MAX } from "../../../limits.ts";
import { CallDeadline } from "../../connection/takeover-signs.ts";
import { isFinal, isRetryable } from "../../requests/retries/retry-transient.ts";
import { backoffMs, waitFor } from "../../waits/deadline.ts";
import { checkCall, declaredIndex, whereOf } from "../model/arguments.ts";
import { type DeclaredIndex, definitionKey } from "../model/format.ts";
import type { RecordPage } from "../model/types.ts";
import { type DecodedPage, type PageOptions, readPage, recordsOf } from "../queries/pages.ts";
import type { Queries, Query } from "../queries/queries.ts";
import { prefixOf } from "../queries/ranges.ts";
import type { Store } from "../store/store.ts";
import { SharedFeed, type Subscriber } from "./shared-feed.ts";
import { subjectOfRecord, subjectsOfQuery } from "./subjects.ts";

/** Two queues, so that a new viewer does not wait for all lists that a failover has woken. */
const FIRST_PAGES = { name: "first pages", runningMax: LIVE_LIST_READS_MAX / 2 };
const LATER_PAGES = { name: "later pages", runningMax: LIVE_LIST_READS_MAX / 2 };
/** The copy that queries read. */
const DEFINITION = definitionKey("", 0);

type Pages = AsyncGenerator<RecordPage<Fields>, void, undefined>;

/** Nothing is sent or held before the loop begins. @throws KvError BAD_REQUEST, TOO_LARGE */
export function watchList(store: Store, queries: Queries, query: Query, options: PageOptions): Pages {
  const { indexes, schema } = store.declaration;
  checkCall("watch", options);
  const index = declaredIndex(indexes, query.name, false);
  const groups = subjectsOfQuery(schema, index, whereOf(index, query.where));
  const watched = { ...query, where: snapshotOf(query.where as Fields), index, groups };
  const asked = snapshotOf(options);
  return LiveLoop.results(store.internals, asked.signal, () => new LiveList(store, queries, watched, asked));
}

/** The caller may reuse its objects, such as one Date for each day of a week. */
function snapshotOf<Given extends object>(given: Given): Given {
  const fields = Object.entries(given).map(([name, value]) => [name, types.isDate(value) ? new Date(value) : value]);
  return Object.fromEntries(fields) as Given;
}

interface WatchedQuery extends Query {
  readonly index: DeclaredIndex;
  /** As subjects. */
  readonly groups: readonly string[];
}

class LiveList extends LiveLoop<RecordPage<Fields>> implements Subscriber {
  readonly #store: Store;
  readonly #queries: Queries;
  readonly #query: WatchedQuery;
  readonly #options: PageOptions;
  readonly #tenantFeed: SharedFeed;
  readonly #definitionFeed: SharedFeed;
  #error: KvError | undefined;
  /** Of the last page. Undefined before the first. */
  #digest: string | undefined;

  constructor(store: Store, queries: Queries, query: WatchedQuery, options: PageOptions) {
    super();
    const { finder, prefix } = store.internals;
    this.#store = store;
    this.#queries = queries;
    this.#query = query;
    this.#options = { ...options, signal: this.closing };
    this.#tenantFeed = SharedFeed.of(finder, prefix + query.scope);
    this.#tenantFeed.subscribe(this, query.groups);
    this.#definitionFeed = SharedFeed.of(finder, prefix + store.root, DEFINITION);
    this.#definitionFeed.subscribe(this, [prefixOf(DEFINITION)]);
  }

  get index(): DeclaredIndex {
    return this.#query.index;
  }

  /** @param error What the loop throws. */
  override close(error?: KvError): void {
    if (this.isClosed) return;
    this.#error = error;
    super.close();
    this.#tenantFeed.unsubscribe(this);
    this.#definitionFeed.unsubscribe(this);
    this.wake();
  }

  protected async next(): Promise<{ readonly value: RecordPage<Fields> } | undefined> {
    try {
      const page = await (this.#digest === undefined ? this.#firstPage() : this.#laterPage());
      if (!this.isClosed) return page && { value: page };
    } catch (error) {
      if (!this.isClosed) throw error;
    }
    if (this.#error) throw this.#error;
    return undefined;
  }

  /** If the feeds are late, it reads anyway, and so fails as `list` does in an outage. */
  async #firstPage(): Promise<RecordPage<Fields> | undefined> {
    const { internals } = this.#store;
    const { timeoutMs = internals.explicitTimeoutMs, signal } = this.#options;
    const deadline = new CallDeadline(internals.finder.takeover, { timeoutMs, signal });
    while (!this.#isEstablished) {
      const result = await waitFor(deadline, (done) => this.onNextWake(done));
      if (result !== "done") break;
    }
    return await this.#readInQueue(FIRST_PAGES, timeoutMs ?? internals.timeoutMs);
  }

  async #laterPage(): Promise<RecordPage<Fields> | undefined> {
    let failures = 0;
    while (!this.isClosed) {
      if (!this.isStale || !this.#isEstablished) {
        await this.woken();
        continue;
      }
      await this.untilNextRead();
      try {
        const page = await this.#readInQueue(LATER_PAGES, Infinity);
        if (page) return page;
      } catch (error) {
        if (!isRetryable(error) || isFinal(error)) throw error;
        if (error.code === "NOT_READY") {
          if (this.#store.definition.hasDropped(this.index)) throw error;
          // A restore or a build is under way, and the new definition will wake the list.
          continue;
        }
        this.isStale = true;
        this.delayNextRead(backoffMs(++failures));
      }
    }
    return undefined;
  }

  #readInQueue(queue: typeof FIRST_PAGES, outageMs: number): Promise<RecordPage<Fields> | undefined> {
    return this.#store.internals.queues.run(queue, { ...this.untilClosed, outageMs }, () =>
      this.#tenantFeed.logging((changed) => this.#read(changed)),
    );
  }

  /** @returns undefined unless the page differs from the last */
  async #read(changed: ReadonlySet<string>): Promise<RecordPage<Fields> | undefined> {
    this.isStale = false; // before the read, so that a change during it causes another
    // A later page is retried after a timeout, so with a deadline a slow filter would never finish.
    const searchMs = this.#digest === undefined ? undefined : Infinity;
    const page = await readPage(this.#store, this.#queries, this.#query, this.#options, searchMs);
    if (this.isClosed) return undefined;
    this.delayNextRead(LIVE_LIST_PAUSE_MS);
    // A record can go without its entries, as when an operator deletes its key.
    const records = [...page.found.keys()].map(subjectOfRecord);
    this.#tenantFeed.subscribe(this, [...this.#query.groups, ...records]);
    if (records.some((record) => changed.has(record))) this.wake();
    const before = this.#digest;
    this.#digest = digestOf(page);
    return this.#digest === before ? undefined : recordsOf(page);
  }

  get #isEstablished(): boolean {
    return this.#tenantFeed.isEstablished && this.#definitionFeed.isEstablished;
  }
}

/** Of the stored text, because the loop may change the records that it gets. */
function digestOf({ found, next = "" }: DecodedPage): string {
  const hash = createHash("sha256").update(next);
  for (const { text } of found.values()) hash.update(text);
  return hash.digest("base64");
}
