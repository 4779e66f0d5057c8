// The copy that `live` keeps, with a real cluster in this process.
import { afterAll, beforeAll, expect, expectTypeOf, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { connect, type KvClient } from "../../../../shared/client/client.ts";
import type { StandardSchema } from "../../../../shared/client/values/schema.ts";
import { longTest } from "../../../support/long.ts";
import { PATIENT } from "../../../support/patient.ts";
import { soon } from "../../../support/polling.ts";
import { slowLink } from "../../../support/slow-link.ts";

interface Flag {
  readonly on: boolean;
}

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

test("a live copy is a typed Map of the present entries, and follows every change", async () => {
  await kv.putJson("flag:dark", { on: true });
  await kv.putJson("flag:beta", { on: false });
  await kv.put("other", "1");
  const flags = await kv.live({ prefix: "flag:", parse: (entry) => entry.json<Flag>() });
  expect(Object.fromEntries(flags)).toEqual({ "flag:beta": { on: false }, "flag:dark": { on: true } });
  expect([flags.size, flags.has("other"), flags.get("other")]).toEqual([2, false, undefined]);
  expect(flags.get("flag:dark")).toBe(flags.get("flag:dark"));
  const changed: string[] = [];
  const stop = flags.onChange((key) => changed.push(key));
  await kv.atomic().delete("flag:dark").putJson("flag:beta", { on: true }).commit();
  await soon(() => expect(changed.toSorted()).toEqual(["flag:beta", "flag:dark"]));
  expect([...flags.values()]).toEqual([{ on: true }]);
  stop();
  expect(flags.ageMs).toBeLessThan(10_000);
  expect(flags.error).toBeUndefined();
  flags.close();
  expect(flags.error?.code).toBe("CANCELLED");
  expect(flags.get("flag:beta")?.on).toBe(true);
});

test("a listener that unsubscribes is not called for the other keys of the transaction", async () => {
  using map = await kv.live({ prefix: "once:" });
  const calls = { once: 0, always: 0 };
  const stop = map.onChange(() => {
    calls.once++;
    stop();
  });
  map.onChange(() => calls.always++);
  await kv.atomic().put("once:1", "").put("once:2", "").commit();
  await soon(() => expect(calls.always).toBe(2));
  expect(calls.once).toBe(1);
});

test("without `parse`, it has entries, and a client with a prefix names them without it", async () => {
  await kv.put("app:colour", "green");
  using config = await kv.prefix("app:").live();
  expect(config.get("colour")?.text()).toBe("green");
});

test("a value that `parse` refuses is an error only for those who read it", async () => {
  await kv.put("bad:1", "{");
  await kv.put("bad:2", "{}");
  using map = await kv.live({ prefix: "bad:", parse: (entry) => entry.json() });
  expect(map.get("bad:2")).toEqual({});
  expect(() => map.get("bad:1")).toThrow('"bad:1" is not JSON');
});

test("a schema types the values, and names the key and field of one that does not match", async () => {
  const validate = (value: unknown) =>
    typeof (value as Flag).on === "boolean"
      ? { value: value as Flag }
      : { issues: [{ message: "no boolean", path: ["on"] }] };
  const schema: StandardSchema<unknown, Flag> = { "~standard": { version: 1, validate } };
  await kv.putJson("typed:good", { on: true });
  await kv.putJson("typed:bad", { on: "yes" });
  using flags = await kv.live({ prefix: "typed:", schema });
  expectTypeOf(flags.get("typed:good")).toEqualTypeOf<Flag | undefined>();
  expect(flags.get("typed:good")).toEqual({ on: true });
  expect(() => flags.get("typed:bad")).toThrow('the value of "typed:bad" does not match the schema at on');
  await expect(kv.live({ schema, parse: () => ({ on: true }) })).rejects.toThrow("use only one of parse, schema");
  await expect(kv.live({ schema: null } as object)).rejects.toThrow("must be a Standard Schema");
});

test("after waitFor, the copy has the write: a put, a delete, a commit, or one of another key", async () => {
  await using other = await cluster.connect(PATIENT);
  using copy = await kv.prefix("own:").live({ parse: (entry) => entry.text() });
  for (let round = 0; round < 10; round++) {
    await copy.waitFor(await other.put("own:a", `${round}`));
    expect(copy.get("a")).toBe(`${round}`);
    await copy.waitFor(await other.atomic().put("own:b", `${round}`).delete("own:a").commit());
    expect([...copy]).toEqual([["b", `${round}`]]);
    await other.put("own:c", "1");
    await copy.waitFor((await other.atomic().put("elsewhere", "1").commit()).version);
    expect(copy.has("c")).toBe(true);
    await copy.waitFor(await other.delete("own:b"));
    await other.delete("own:c");
    await copy.waitFor(await other.delete("own:c")); // it finds nothing, and has no version
    expect(copy.size).toBe(0);
  }
});

test("waitFor ends at its timeout, at an abort, and when the copy is closed without the write", async () => {
  const copy = await kv.live({ prefix: "ends:" });
  const written = await kv.put("ends:a", "1");
  await copy.waitFor(written);
  const never = "99.1";
  await expect(copy.waitFor(never, { timeoutMs: 20 })).rejects.toMatchObject({ code: "TIMEOUT" });
  await expect(copy.waitFor(never, { signal: AbortSignal.abort() })).rejects.toMatchObject({ code: "CANCELLED" });
  for (const wrong of ["soon", 3.1, null, undefined, {}, { version: 7 }])
    await expect(copy.waitFor(wrong as string)).rejects.toMatchObject({ code: "BAD_REQUEST" });
  await expect(copy.waitFor(Promise.resolve(written) as object)).rejects.toThrow("await the write first");
  await expect(copy.waitFor(written, { timeout: 1 } as object)).rejects.toThrow("waitFor has no option timeout");
  const waiting = copy.waitFor(never);
  copy.close();
  await expect(waiting).rejects.toMatchObject({ code: "CANCELLED" });
  await copy.waitFor(written);
  await expect(copy.waitFor(await kv.put("ends:a", "2"))).rejects.toMatchObject({ code: "CANCELLED" });
});

longTest("more than 64 MiB are refused, and the error says what to do", async () => {
  const value = "x".repeat(1024 * 1024);
  const keys = Array.from({ length: 65 }, (_, index) => `large:${index}`);
  await kv.putMany(keys.map((key) => [key, value] as const));
  await expect(kv.live({ prefix: "large:" })).rejects.toMatchObject({
    code: "TOO_LARGE",
    message: expect.stringContaining("use a longer prefix") as unknown,
  });
  await kv.deleteMany(keys);
});

test("a mistake in the options is refused at once", async () => {
  await expect(kv.live({ perfix: "a" } as object)).rejects.toThrow(
    "live has no option perfix, only prefix, parse, schema",
  );
});

test("ageMs counts the time that a cursor has spent on a slow link", async () => {
  using link = await slowLink(cluster.addresses.join(), Infinity);
  await using far = await connect(link.address, PATIENT);
  using copy = await far.live({ prefix: "age:" });
  const confirmedAt: number[] = [];
  const tooYoungMs: number[] = [];
  copy.onChange(() => {
    const missingSince = confirmedAt[copy.size]; // of the first write that the copy lacks
    if (missingSince !== undefined) tooYoungMs.push(performance.now() - missingSince - copy.ageMs);
  });
  link.bytesPerMs = 100; // each value then takes half a second
  using near = await kv.live({ prefix: "age:" });
  for (let index = 0; index < 4; index++) {
    await kv.put(`age:${index}`, "x".repeat(50_000));
    confirmedAt.push(performance.now());
    await soon(() => expect(near.size).toBe(index + 1)); // the next value gets a cursor of its own
  }
  await soon(() => expect(copy.size).toBe(4));
  expect(Math.max(0, ...tooYoungMs)).toBeLessThan(2);
  await soon(() => expect(copy.ageMs).toBeLessThan(1_500));
});
