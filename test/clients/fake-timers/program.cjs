// What each test runner executes: random operations on a test cluster and on an embedded store,
// while fake timers are installed, advanced and removed at random moments.
//
// The oracle: fakes change nothing. Every operation succeeds with the right result, no key expires,
// no lock is lost, and the fakes never hold a timer of ours.
const assert = require("node:assert/strict");
const { mkdtempSync } = require("node:fs");
const { stat } = require("node:fs/promises");
const path = require("node:path");
const fc = require("fast-check");

const LONG = process.env.HOLDFAST_LONG === "1";
const HOUR_MS = 3_600_000;
const OPTIONS = { timeoutMs: 60_000 };

/** Each gets a key of its own. */
const OPERATIONS = {
  async text(kv, key) {
    await kv.put(key, key, { ttlMs: HOUR_MS });
    assert.equal((await kv.get(key)).text(), key);
  },
  async bytes(kv, key) {
    const bytes = Buffer.alloc(70_000, key);
    await kv.put(key, bytes);
    assert.ok(bytes.equals((await kv.get(key)).bytes));
  },
  async date(kv, key) {
    await kv.put(key, "", { expiresAt: new Date("2200-01-01") });
    await kv.put(key, "", { expiresAt: (await kv.get(key)).expiresAt });
    assert.equal((await kv.get(key)).expiresAt.getUTCFullYear(), 2200);
  },
  async conflict(kv, key) {
    const add = () => kv.transaction(async (tx) => void tx.putJson(key, ((await tx.get(key))?.json() ?? 0) + 1));
    await Promise.all([add(), add(), add()]);
    assert.equal((await kv.get(key)).json(), 3);
  },
  async refusal(kv, key, { KvError }) {
    await assert.rejects(kv.put(key, "", { ifPresent: true }), (error) => error instanceof KvError);
  },
  async scan(kv, key) {
    await kv.putMany([1, 2, 3].map((number) => [`${key}~${number}`, ""]));
    assert.equal((await kv.scanPage({ prefix: `${key}~` })).keys.length, 3);
  },
  async watch(kv, key) {
    const watch = kv.watch({ prefix: `${key}:` });
    await kv.put(`${key}:a`, "1");
    for await (const { value } of watch) {
      if (value === "2") return;
      await kv.put(`${key}:a`, "2");
    }
    assert.fail("the watch has ended");
  },
  async lock(kv, key) {
    const first = await kv.lock(key, { ttlMs: HOUR_MS });
    const waiting = kv.lock(key, { ttlMs: HOUR_MS, waitMs: 60_000 });
    await kv.get(key);
    assert.equal(first.signal.aborted, false);
    await first.release();
    await (await waiting).release();
  },
  async stream(kv, key) {
    const feed = kv.stream(key, { ttlMs: HOUR_MS });
    const reader = feed.read();
    await reader.ready;
    await feed.add(key);
    for await (const { value } of reader) return assert.equal(value, key);
    assert.fail("the reader has ended");
  },
};

const target = fc.constantFrom("cluster", "embedded");
const step = fc.oneof(
  { weight: 8, arbitrary: fc.record({ start: fc.constantFrom(...Object.keys(OPERATIONS)), target }) },
  { weight: 4, arbitrary: fc.constant({ toggle: true }) },
  { weight: 3, arbitrary: fc.record({ advanceMs: fc.constantFrom(1, 900, 6_000, 48 * HOUR_MS) }) },
  { weight: 4, arbitrary: fc.record({ iterations: fc.integer({ min: 1, max: 8 }) }) },
  { weight: LONG ? 1 : 0, arbitrary: fc.record({ restart: target }) },
);

/**
 * @param library `KvError`, `open` and `startCluster`, as the runner has loaded them
 * @param fakes `install`, `remove`, `advance` and `runAll`, and `count` if the runner has that
 * @param isInstalled Whether the fakes were there before the library was loaded
 */
exports.runPrograms = async (library, fakes, isInstalled) => {
  const toggle = () => {
    isInstalled = !isInstalled;
    if (isInstalled) fakes.install();
    else fakes.remove();
  };
  const checkFakes = () => {
    if (!isInstalled) return;
    assert.equal(fakes.count?.() ?? 0, 0);
    const before = Date.now();
    fakes.runAll();
    assert.equal(Date.now(), before);
  };
  const stores = await startStores(library);
  let keys = 0;
  const run = async (steps) => {
    const running = [];
    for (const { start, target, toggle: toggles, advanceMs, iterations = 0, restart } of steps) {
      if (start) running.push(stores.clients[target].then((kv) => OPERATIONS[start](kv, `key${keys++}`, library)));
      running.at(-1)?.catch(() => {}); // it is awaited below
      if (toggles) toggle();
      if (advanceMs && isInstalled) fakes.advance(advanceMs);
      for (let iteration = 0; iteration < iterations; iteration++) await stat(__filename); // needs no timer
      if (restart) await Promise.all(running).then(() => stores.restart(restart));
      checkFakes();
    }
    await Promise.allSettled(running); // so that a failure leaves nothing running
    await Promise.all(running);
    for (const kv of await Promise.all(Object.values(stores.clients))) assert.ok((await kv.get("canary")).ttlMs > 0);
    checkFakes();
  };
  try {
    // Whatever the seed, each operation runs under fakes.
    if (!isInstalled) toggle();
    for (const target of Object.keys(stores.clients))
      await run(Object.keys(OPERATIONS).map((start) => ({ start, target })));
    const [seed, numRuns] = [Number(process.env.SEED), LONG ? 8 : 2];
    await fc.assert(fc.asyncProperty(fc.array(step, { minLength: 10, maxLength: 30 }), run), { seed, numRuns });
  } finally {
    await stores.close();
  }
};

async function startStores({ open, startCluster }) {
  const directory = mkdtempSync(path.join(__dirname, "data-"));
  const cluster = await startCluster({ electionTimeoutMs: 60_000 });
  const clients = { cluster: cluster.connect(OPTIONS), embedded: open(directory, OPTIONS) };
  for (const client of Object.values(clients)) await (await client).put("canary", "", { ttlMs: HOUR_MS });
  const restarts = {
    async cluster(kv) {
      await cluster.stopNode("A");
      await cluster.startNode("A");
      while ((await kv.put("probe", "").catch(() => undefined)) === undefined);
      return kv;
    },
    async embedded(kv) {
      await kv.close();
      return await open(directory, OPTIONS);
    },
  };
  return {
    clients,
    restart: (name) => void (clients[name] = clients[name].then(restarts[name])),
    async close() {
      await (await clients.embedded).close();
      await clients.cluster;
      await cluster.close();
    },
  };
}
