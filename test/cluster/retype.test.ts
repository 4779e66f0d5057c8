// `retype` on keys as release a1b35d9 has damaged them: the text of a collection, stored as bytes.
import { afterAll, beforeAll, expect, test } from "vitest";
import { openSession } from "../../shared/client/connection/session.ts";
import { runWords } from "../coordinator/shell/run-shell.ts";
import { PATIENT } from "../support/patient.ts";
import { Doors } from "../support/value-paths.ts";

const JOBS = Array.from({ length: 500 }, (_, id) => JSON.stringify({ id: String(id), type: "like" }));
const FILL = {
  list: ["rpush", JOBS],
  set: ["sadd", JOBS],
  hash: ["hset", JOBS.flatMap((job) => [job, "日本"])],
  zset: ["zadd", JOBS.flatMap((job, at) => [at === 0 ? "-inf" : String(at), job])],
} as const;

let doors: Doors;
beforeAll(async () => {
  doors = await Doors.start({ nodes: 1 });
});
afterAll(() => doors.close());

/** @returns the entry before the damage */
async function damaged(name: string, type: keyof typeof FILL, database = 0) {
  const [command, words] = FILL[type];
  await doors.redis(["select", String(database)], [command, name, ...words], ["expire", name, "3600"]);
  const key = database === 0 ? name : `~db${database}:${name}`;
  const entry = await doors.kv.get(key);
  if (!entry) throw new Error(`${key} was not stored`);
  await doors.kv.put(key, entry.bytes, { expiresAt: entry.expiresAt });
  return entry;
}

async function json(...words: readonly string[]) {
  const { status, output } = await doors.command(...words, "--json");
  return { ...JSON.parse(output), status };
}

test.each(["list", "set", "hash", "zset"] as const)("a %s comes back with its members and expiry", async (type) => {
  const before = await damaged(type, type, 2);
  expect(await doors.redis(["select", "2"], ["type", type])).toEqual(["+OK", "+string"]);
  expect(await json("retype", "--list", "--prefix", before.key)).toMatchObject({
    candidates: [{ key: `~db2:${type}`, type, members: JOBS.length, bytes: before.bytes.length }],
  });
  expect(await json("retype", before.key)).toEqual({ status: 0, keys: [{ key: before.key, result: "converted" }] });
  expect(await doors.redis(["select", "2"], ["type", type])).toEqual(["+OK", `+${type}`]);
  const after = await doors.kv.get(before.key);
  expect([after?.text(), after?.expiresAt]).toEqual([before.text(), before.expiresAt]);
  expect(await json("retype", before.key)).toMatchObject({ status: 0, keys: [{ result: "unchanged" }] });
});

test("the list changes nothing, and only the named candidates are converted", async () => {
  const text = (await damaged("a:jobs", "list")).text();
  const others = { "a:short": '\u0001list ["a"]', "a:cut": text.slice(0, -1), "a:plain": text.slice(1) };
  await doors.redis(["set", "a:real string", text], ...Object.entries(others).map((pair) => ["set", ...pair]));
  const before = await doors.kv.get("a:jobs");

  const { output, errors, status } = await doors.command("retype", "--list", "--prefix", "a:");
  expect(status).toBe(0);
  expect(output).toMatch(/^list +500 .* a:jobs$/m);
  expect(output).toMatch(/^list +500 .* "a:real string"$/m);
  expect(errors).toContain("2 candidates among 5 keys");
  expect((await doors.kv.get("a:jobs"))?.version).toBe(before?.version);

  const converted = await json("retype", ...Object.keys(others), "a:none", "a:jobs");
  expect(converted.status).toBe(1);
  expect(converted.keys).toMatchObject(
    ["refused", "refused", "refused", "absent", "converted"].map((result) => ({ result })),
  );
  expect(await doors.redis(["llen", "a:jobs"], ["get", "a:real string"], ["type", "a:short"])).toEqual([
    500,
    text,
    "+string",
  ]);
});

test("a write between the read and the conversion is kept", async () => {
  await damaged("raced", "list");
  const connect = async () => {
    const session = await openSession(doors.cluster.address, PATIENT);
    const call = session.call.bind(session);
    session.call = async (message, ...rest) => {
      if (message.op === "put") await doors.kv.put("raced", "newer");
      return await call(message, ...rest);
    };
    return session;
  };
  const { status, output } = await runWords(["retype", "raced"], { connect });
  expect([status, output]).toEqual([1, expect.stringContaining("another client")]);
  expect((await doors.kv.get("raced"))?.text()).toBe("newer");
});

test.each([[[]], [["--list", "a"]], [["--list", "all"]], [["a", "--prefix", "a"]]])(
  "retype %j is a usage error",
  async (words) => {
    expect(await doors.command("retype", ...words)).toMatchObject({ status: 2 });
  },
);
