// p-queue and DataLoader run one request's work in the async context of another. If that is the
// function of a transaction or live query, a call may be refused. But no call is lost, or gets an
// old or uncommitted value, and `kv.outside` avoids the refusal.
import { describe, expect, test } from "vitest";
import type { Transaction } from "../../../shared/client/client.ts";
import { kv, useStore } from "../../shared/client/collections/users.ts";
import { HAS_PACKAGES, load } from "../packages.ts";

useStore();

const REQUESTS = 10;
const REFUSAL = { code: "BAD_REQUEST", message: expect.stringContaining("kv.outside") as string };

type Job = () => Promise<unknown>;
/** Hands a job to something that all requests share. */
type Submit = (job: Job) => Promise<unknown>;

interface DataLoader {
  new (batch: (jobs: Job[]) => Promise<unknown[]>): { load: Submit };
}

const SHARED = Object.entries<() => Submit>({
  "p-queue": () => {
    const { default: PQueue } = load<{ readonly default: new (options: object) => { add: Submit } }>("p-queue");
    const queue = new PQueue({ concurrency: 1 });
    return (job) => queue.add(job);
  },
  DataLoader: () => {
    const Loader = load<DataLoader>("dataloader");
    const loader = new Loader((jobs) => Promise.all(jobs.map((job) => job().catch((error: unknown) => error))));
    return (job) => loader.load(job);
  },
});

type Host = (work: (tx: Transaction) => Promise<void>) => Promise<unknown>;

/** Each has its own view of `price` when it calls `work`: an uncommitted one, or an old one. */
const HOSTS = Object.entries<Host>({
  transaction: (work) =>
    kv.transaction(async (tx) => {
      tx.put("price", "uncommitted");
      await work(tx);
    }),
  "live query": (work) =>
    kv
      .watchQuery(async (tx) => {
        await tx.get("price");
        await work(tx);
      })
      .next(),
});

/** What the other requests do. Each call resolves to the price that it has read, or adds 1 to `sold`. */
const CALLS: readonly Job[] = [
  async () => (await kv.get("price"))?.text(),
  async () => (await kv.prefix("pri").scanPage({ values: true })).entries[0]?.text(),
  () => kv.transaction(async (tx) => (await tx.get("price"))?.text()),
  () => kv.increment("sold").then(() => "sold"),
  () => kv.transaction((tx) => tx.increment("sold")).then(() => "sold"),
];

/**
 * A function submits the first job, and other requests submit theirs right behind it. The function
 * lasts until those have ended, and then throws.
 * @param wrap Around the function's own submission
 * @returns the refusals
 */
async function behind(host: Host, submit: Submit, wrap: Submit): Promise<unknown[]> {
  await kv.put("price", "old");
  const [hasRead, isChanged, hasSubmitted, haveEnded] = [latch(), latch(), latch(), latch()];
  const hosting = host(async () => {
    hasRead.open();
    await isChanged.opened;
    const own = wrap(() => submit(async () => {}));
    hasSubmitted.open();
    await Promise.all([own, haveEnded.opened]);
    throw new Error("aborted");
  }).catch((error: unknown) => error);
  await hasRead.opened;
  await kv.put("price", "current");
  isChanged.open();
  await hasSubmitted.opened;
  const jobs = Array.from({ length: REQUESTS }, (_, at) => CALLS[at % CALLS.length] as Job);
  // DataLoader would take two equal functions for one key.
  const results = await Promise.allSettled(jobs.map((job) => submit(() => job())));
  haveEnded.open();
  expect(await hosting).toBeInstanceOf(Error);

  const values = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  const sold = values.filter((value) => value === "sold").length;
  expect(values.filter((value) => value !== "sold" && value !== "current")).toEqual([]);
  expect(Number((await kv.get("sold"))?.text() ?? 0)).toBe(sold);
  expect((await kv.get("price"))?.text()).toBe("current");
  return results.flatMap((result): unknown[] => (result.status === "rejected" ? [result.reason] : []));
}

function latch(): { readonly opened: Promise<void>; readonly open: () => void } {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}

describe.skipIf(!HAS_PACKAGES).for(SHARED)("behind %s", ([, share]) => {
  test.for(HOSTS)("that a %s has fed, a call is right or refused", async ([, host]) => {
    const refusals = await behind(host, share(), (submit) => submit());
    expect(refusals.length, "the library leaks its context").toBeGreaterThan(0);
    for (const refusal of refusals) expect(refusal).toMatchObject(REFUSAL);
  });

  test.for(HOSTS)("that a %s has fed in kv.outside, no call is refused", async ([, host]) => {
    expect(await behind(host, share(), (submit) => kv.outside(submit))).toEqual([]);
  });
});
