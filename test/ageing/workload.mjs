// The generator: an application whose live data has a constant size, and a model of that data.
//
// Each step finishes a job, so the queue's partition is never idle for a second. Beside it, a
// stream and sessions expire, and values are replaced with other sizes, or deleted. The records of a
// collection move through the groups of an index, and are replaced, too.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Queue, Worker } from "bullmq";
import { bullmqBackend } from "../../dist/shared/adapters/bullmq.js";

const STREAM_TTL_MS = 300_000;
const SESSION_TTL_MS = 120_000;
/** The cluster's time differs a little from ours, so such a session may be there or not. */
const EXPIRY_TOLERANCE_MS = 10_000;
const VALUES = 200;
/** Sizes range from a byte to several pages of the table. */
const VALUE_BITS_MAX = 15;
/** Of all values. Without a limit, chance alone would change the live data by a quarter. */
const VALUES_BYTES = 400_000;
const JOB_OPTIONS = { removeOnComplete: true };
const BURST_BATCH = 500;
const ORDERS = 30;
const ORDER_OPTIONS = {
  schema: { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } },
  unique: { number: ["number"] },
  indexes: { route: { by: ["truck"], sort: ["number"] } },
};

/** What the store has confirmed. It outlives the runs of the application. */
export class Model {
  steps = 0;
  messages = 0;
  shortRuns = 0;
  /** The oldest first. @type {{id: string, number: number, truck: string}[]} */
  orders = [];
  /** The oldest first. @type {Map<string, string>} */
  values = new Map();
  /** When each expires, the oldest first. @type {Map<string, number>} */
  sessions = new Map();

  /** @param {AsyncIterable<{key: string, text: string}>} entries Of a store or a backup */
  async check(entries) {
    this.forgetExpired(); // first, because a session can expire while a slow scan continues
    const found = new Map();
    for await (const { key, text } of entries) found.set(key, text);
    const keysIn = (prefix) => [...found.keys()].filter((key) => key.startsWith(prefix));
    assert.deepEqual(new Set(keysIn("value:")), new Set(this.values.keys()));
    for (const [key, text] of this.values) assert.ok(found.get(key) === text, `${key} has another value`);
    for (const key of keysIn("session:")) assert.ok(this.sessions.has(key), `${key} has outlived its TTL`);
    for (const [key, expiresAt] of this.sessions)
      assert.ok(found.has(key) || expiresAt < Date.now() + EXPIRY_TOLERANCE_MS, `${key} is missing`);
    assert.equal(Number(found.get("short runs") ?? 0), this.shortRuns);
    assert.equal(found.get("feed~head"), String(this.messages));
    assert.deepEqual(
      keysIn("bull:").filter((key) => key.includes("~job/")),
      [],
    );
  }

  forgetExpired() {
    for (const [key, expiresAt] of this.sessions) {
      if (expiresAt > Date.now() - EXPIRY_TOLERANCE_MS) return;
      this.sessions.delete(key);
    }
  }
}

/** One run of the application. Any operation that fails ends the process. */
export class Application {
  #kv;
  #model;
  #random;
  #mail;
  #stream;
  #reader;
  #orders;

  /** @param {import("holdfast").KvClient} kv @param {Model} model @param {() => number} random */
  constructor(kv, model, random) {
    this.#kv = kv;
    this.#model = model;
    this.#random = random;
    this.#mail = this.#queue("mail", 1);
    this.#stream = kv.stream("feed", { ttlMs: STREAM_TTL_MS });
    this.#reader = this.#stream.read({ after: model.messages })[Symbol.asyncIterator]();
    this.#orders = kv.collection("orders", ORDER_OPTIONS);
  }

  async prepare() {
    await this.#orders.prepare();
  }

  async step() {
    const step = this.#model.steps++;
    await Promise.all([
      this.#finishJob(step),
      step % 2 === 1 && this.#logIn(step),
      step % 4 === 0 && this.#addMessage(step),
      step % 4 === 2 && this.#changeValue(step),
      step % 8 === 3 && this.#changeOrders(step),
    ]);
  }

  /** Finishes many jobs at once, in a queue that is idle afterwards. @param {number} jobs */
  async burst(jobs) {
    const { queue, worker } = this.#queue("import", BURST_BATCH);
    const open = new Set(Array.from({ length: jobs }, (_, data) => data));
    const finished = new Promise((resolve) => {
      worker.on("completed", ({ data }) => {
        assert.ok(open.delete(data), `job ${data} was completed twice`);
        if (open.size === 0) resolve();
      });
    });
    for (let first = 0; first < jobs; first += BURST_BATCH) {
      const job = (_, index) => ({ name: "row", data: first + index, opts: JOB_OPTIONS });
      await queue.addBulk(Array.from({ length: Math.min(BURST_BATCH, jobs - first) }, job));
    }
    await finished;
    for (const part of [worker, queue]) await part.close();
  }

  async check() {
    await this.#model.check(this.#entries());
    for (const order of this.#model.orders) {
      assert.deepEqual(await this.#orders.find("number", { number: order.number }), order);
      assert.deepEqual((await this.#orders.list("route", { truck: order.truck })).items, [order]);
    }
    assert.equal(await this.#orders.count("route", { truck: "none" }), 0);
  }

  async close() {
    await this.#reader.return();
    for (const part of [this.#mail.worker, this.#mail.queue]) await part.close();
  }

  async *#entries() {
    for await (const entry of this.#kv.scan({ values: true })) yield { key: entry.key, text: entry.text() };
  }

  #queue(name, concurrency) {
    const backend = bullmqBackend(this.#kv);
    const queue = new Queue(name, { connection: {} }, backend);
    const worker = new Worker(name, () => Promise.resolve("done"), { connection: {}, concurrency }, backend);
    for (const emitter of [queue, worker]) emitter.on("error", assert.ifError);
    return { queue, worker };
  }

  async #finishJob(step) {
    const { queue, worker } = this.#mail;
    const [[job]] = await Promise.all([once(worker, "completed"), queue.add("welcome", step, JOB_OPTIONS)]);
    assert.equal(job.data, step);
  }

  async #addMessage(step) {
    const [, { value }] = await Promise.all([this.#stream.add(step), this.#reader.next()]);
    assert.deepEqual([value.id, value.value], [++this.#model.messages, step]);
  }

  async #logIn(step) {
    const key = `session:${step}`;
    await this.#kv.put(key, "cart ".repeat(40), { ttlMs: SESSION_TTL_MS });
    this.#model.sessions.set(key, Date.now() + SESSION_TTL_MS);
    this.#model.forgetExpired();
  }

  /** Each order gets a new group, so a group that leaves something behind is noticed. */
  async #changeOrders(number) {
    const { orders } = this.#model;
    const { id } = await this.#orders.insert({ number, truck: "none" });
    const truck = `truck ${number}`;
    await this.#orders.update(id, { truck });
    if (orders.push({ id, number, truck }) > ORDERS) await this.#orders.delete(orders.shift().id);
  }

  /** One in four replaces the oldest key with a new one, so a key that returns is noticed. */
  async #changeValue(step) {
    const { values } = this.#model;
    const keys = [...values.keys()];
    const isNew = keys.length < VALUES || this.#random() < 1 / 4;
    const key = isNew ? `value:${step}` : keys[Math.floor(this.#random() * keys.length)];
    const hasSpace = [...values.values()].reduce((sum, { length }) => sum + length, 0) < VALUES_BYTES;
    const text = String(step).padEnd(hasSpace ? 2 ** (this.#random() * VALUE_BITS_MAX) : 0, ".");
    await this.#kv.put(key, text);
    values.set(key, text);
    if (values.size <= VALUES) return;
    await this.#kv.delete(keys[0]);
    values.delete(keys[0]);
  }
}
