// The steps of measure.mjs that use the library. One runs in each process.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import path from "node:path";

const PATIENT = { timeoutMs: 60_000 };
/** A store of `open` begins a checkpoint after 150,000. */
const PUTS_BEFORE_CLOSE = 155_000;
const PUTS_AT_ONCE = 1_000;

const [clone, access, step, count] = process.argv.slice(2);
const RECORDS = Number(count);
const GROUPS = Math.max(2, Math.floor(RECORDS / 1_000));

const z = createRequire(path.resolve(process.env.HOLDFAST_CLIENTS, "index.js"))("zod");
const [text, number] = [z.string(), z.number()];
const schema = z.object({
  id: text,
  project: text,
  slug: text,
  status: text,
  owner: text,
  title: text,
  rank: number,
  createdAt: number,
});
const TWO_INDEXES = {
  schema,
  unique: { slug: ["project", "slug"] },
  indexes: { status: { by: ["project", "status"], sort: ["rank"] } },
};
const THREE_INDEXES = {
  ...TWO_INDEXES,
  indexes: { ...TWO_INDEXES.indexes, owner: { by: ["owner"], sort: ["createdAt"] } },
};
const NEW_FIELD = { ...THREE_INDEXES, schema: schema.extend({ votes: number.default(0) }) };

function hash(place, salt) {
  const mixed = Math.imul(place + salt, 0x9e3779b1);
  return Math.imul(mixed ^ (mixed >>> 15), 0x85ebca6b) >>> 0;
}

function hex(value) {
  return value.toString(16).padStart(8, "0");
}

function idOf(place) {
  return `${hex(place)}-7c1e-7000-9a3f-${hex(hash(place, 1))}5d2b`;
}

/** Each has about 230 bytes of JSON. */
function* issues() {
  for (let place = 0; place < RECORDS; place++)
    yield {
      id: idOf(place),
      project: `project-${(place % GROUPS) >> 1}`,
      slug: `issue-${place}`,
      status: (place % GROUPS) % 2 === 1 ? "done" : "todo",
      owner: `user-${hash(place, 2) % 500}`,
      title: `The page ${hex(hash(place, 3))} fails after step ${hex(hash(place, 4))}`,
      rank: hash(place, 5) % 1e6,
      createdAt: 1.79e12 + place,
    };
}

const kv =
  access === "open"
    ? await (await import(`${clone}/dist/bundle/coordinator/embedded/embedded.js`)).open("data", PATIENT)
    : await (await import(`${clone}/dist/bundle/shared/client/client.js`)).connect(PATIENT);
const declared = (declaration) => kv.collection("issues", declaration);

const STEPS = {
  async load() {
    await declared(TWO_INDEXES).prepare();
    await declared(TWO_INDEXES).insertMany(issues());
  },
  build: () => declared(THREE_INDEXES).prepare(),
  rewrite: () => declared(NEW_FIELD).rewrite(),
  prune: () => declared(TWO_INDEXES).prune(),
  clear: () => declared(TWO_INDEXES).clear(),
  async check() {
    assert.deepEqual(await declared(THREE_INDEXES).check(), []);
  },
  async all() {
    let found = 0;
    for await (const _ of declared(THREE_INDEXES).all()) found++;
    assert.equal(found, RECORDS);
  },
  async close() {
    for (let first = 0; first < PUTS_BEFORE_CLOSE; first += PUTS_AT_ONCE) {
      const keys = Array.from({ length: PUTS_AT_ONCE }, (_, place) => `plain:${idOf(first + place)}`);
      await kv.putMany(keys.map((key) => [key, "v".repeat(100)]));
    }
    const startMs = performance.now();
    await kv.close();
    console.log(`close alone: ${((performance.now() - startMs) / 1_000).toFixed(2)} s`);
  },
};

await STEPS[step]();
await kv.close();
