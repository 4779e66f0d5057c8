// Runs every row of `--only wide` once, with few keys. Nothing here is timed.
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parseFlags } from "../flags.ts";
import { pageTablesOf } from "../report/page-tables.ts";
import { Systems } from "../systems/systems.ts";
import { DataSet } from "./data.ts";
import { type Interfaces, lackOfPeers, startInterfaces } from "./interfaces.ts";
import { measureTasks, tasksOf } from "./wide.ts";

const ONCE = { rounds: 1, measureMs: 0, note: () => {} };

test("the size is 50,000 keys, or one number in --keys", () => {
  expect(parseFlags(["--only", "wide"])).toMatchObject({ growth: { keys: [50_000] }, rounds: 4, seconds: 0.5 });
  expect(parseFlags(["--only", "wide", "--keys", "2000"])).toMatchObject({ growth: { keys: [2_000] } });
  for (const keys of ["1000,2000", "1500", "101000"])
    expect(parseFlags(["--only", "wide", "--keys", keys])).toBeTypeOf("string");
});

describe.skipIf(lackOfPeers())("beside etcd and Redis (it needs etcdctl and test/clients/install)", () => {
  const systems = new Systems();
  let interfaces: Interfaces;
  beforeAll(async () => void (interfaces = await startInterfaces(systems, ONCE.note)));
  afterAll(async () => {
    await interfaces[Symbol.asyncDispose]();
    await systems.stopAll();
  });

  test("every row is measured, worst first, and a lost key breaks the rows that read it", async () => {
    const tasks = tasksOf(interfaces, new DataSet(1_000));
    const { rows, singles } = await measureTasks(tasks, ONCE);
    expect(singles).toEqual([]);

    const [table = ""] = pageTablesOf({ format: 1, machine: {}, versions: {}, rows, singles });
    const lines = table.split("\n").slice(2);
    const cells = lines.map((line) => line.split("|").map((cell) => cell.trim()));
    expect(new Set(cells.map(([, name]) => name))).toEqual(new Set(tasks.map(({ name }) => name)));
    expect(lines).toHaveLength(tasks.length);
    for (const line of lines) expect(line.match(/ \d[\d,.]* (?:µs|ms|s) \|/g), line).toHaveLength(2);
    const ratios = cells.map((line) => Number(line[5]?.replaceAll(",", "")));
    expect(ratios).toEqual(ratios.filter((ratio) => ratio > 0).toSorted((a, b) => b - a));

    await interfaces.port[0].client[0].send(["DEL", "order:1"]);
    const names = ["library: scan 200 keys", "piped shell: 10 gets", "port: MGET, 10 keys", "port: GET 100 kB"];
    const chosen = tasks.filter(({ name }) => names.includes(name));
    expect(await measureTasks(chosen, ONCE)).toMatchObject({
      singles: names.slice(0, -1).map((name) => ({ name, broken: true })),
      rows: [{ workload: "wide: port: GET 100 kB" }],
    });
  });
});
