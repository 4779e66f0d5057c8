// The generator of damage to any file of a store, while an application has it open. That is a child
// process, because damage to a mapped file can end it. `DAMAGES=100` sets the number of damages.
//
// After a scrub, each answer is right or an error. If the scrub has found nothing, the files are
// intact. Otherwise a salvage keeps all keys, or says that it lacks some.
import fs from "node:fs";
import path from "node:path";
import { expect, onTestFailed, test } from "vitest";
import { compact, verify } from "../../../coordinator/cli/data-directories.ts";
import type { Salvage } from "../../../coordinator/shell/directory-results.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { damageAnyOf, filesBelow, looksNewer, oneOf } from "../../support/engine/any-file.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import type { Ended, NodeProcess } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { runApplication, startApplication } from "../embedded/applications.ts";

useOwnFolders();

const DAMAGES = Number(process.env["DAMAGES"] ?? (LONG ? 12 : 1));
const SEEDS = Array.from({ length: DAMAGES }, (_, number) => SEED + number);
const progress = (): void => {};

/** Key `n` has the value `n` of a round, and the second round overwrites the first keys. */
function programOf(inTable: number, inLog: number, valueBytes: number): string {
  return `
    const valueOf = (round, n) => \`<\${round} \${n}>\`.padEnd(${valueBytes}, "x");
    const numbers = (count) => Array.from({ length: count }, (_, n) => n);
    const write = async (kv, round, count) => {
      for (const rest = numbers(count); rest.length > 0; )
        await Promise.all(rest.splice(0, 10).map((n) => kv.put("key:" + n, valueOf(round, n))));
    };
    const judge = (n, text) => {
      if (text === valueOf(n < ${inLog} ? "log" : "table", n)) return "right";
      return text === undefined || text === valueOf("table", n) ? "lost" : "wrong";
    };
    const readAndClose = async (kv) => {
      const read = (n) => kv.get("key:" + n).then((entry) => judge(n, entry?.text()), (error) => error.code);
      console.log([...new Set(await Promise.all(numbers(${Math.max(inTable, inLog)}).map(read)))].sort().join());
      await kv.close();
    };`;
}

/** @returns `intact`, or what it says instead */
async function scrub(port: number): Promise<string> {
  try {
    await using session = await openSession(`127.0.0.1:${port}`, PATIENT);
    const { nodes } = await session.call({ op: "verify" });
    return nodes?.[0]?.result === "intact" ? "intact" : JSON.stringify(nodes);
  } catch (error) {
    return String(error);
  }
}

async function stop({ child, ended }: NodeProcess): Promise<Ended> {
  child.kill("SIGTERM");
  await until("the application to end", () => (child.exitCode ?? child.signalCode) !== null);
  return await ended;
}

async function compacted(data: string, salvage: boolean): Promise<Salvage | undefined> {
  for await (const node of compact(data, salvage, progress)) return node.salvage;
  return undefined;
}

function hasAnyValue(data: string): boolean {
  const files = filesBelow(data).filter((file) => !file.endsWith(".sock"));
  return files.some((file) => /<(?:table|log) \d+>/.test(fs.readFileSync(file, "latin1")));
}

test.each(SEEDS)("damage to a file of an open store is found or harmless (SEED=%d)", async (seed) => {
  const random = seededRandom(seed);
  const [inTable, inLog] = [oneOf([0, 0, 30, 600], random), oneOf([1, 20, 200], random)];
  const program = programOf(inTable, inLog, oneOf([20, 300, 5_000], random));
  const steps = [`${inTable} keys are in the table, and ${inLog} in the log`];
  onTestFailed(() => console.log(`the damage of SEED=${seed}:\n${steps.join("\n")}`));
  const data = path.join(folder, "data");
  if (inTable > 0) {
    await runApplication(`${program} const kv = await open(); await write(kv, "table", ${inTable}); await kv.close();`);
    await compacted(data, false);
  }
  const port = await freePort();
  const application = startApplication(`${program}
    const kv = await open({ port: ${port} });
    await write(kv, "log", ${inLog});
    const alive = setInterval(() => {}, 1000);
    process.once("SIGTERM", () => readAndClose(kv).finally(() => clearInterval(alive)));
    console.log("ready");`);
  await application.ready;

  const formatFile = path.join(data, "up/A/format.json");
  const format = fs.readFileSync(formatFile);
  const below = random() < 0.7 ? path.dirname(formatFile) : data;
  const damage = damageAnyOf(() => filesBelow(below), random);
  steps.push(damage);
  const scrubbed = await scrub(port);
  steps.push(`the scrub says: ${scrubbed}`);
  const ended = await stop(application);
  steps.push(`the application has ended: ${JSON.stringify(ended)}`);
  if (ended.signal === null) {
    const answers = scrubbed === "intact" ? /^ready\nright\n$/ : /^ready\n(?:(?:DAMAGED|STORE_FAILED|right)[,\n])+$/;
    expect(ended).toMatchObject({ code: 0, stdout: expect.stringMatching(answers) });
  } else expect(damage, "only a mapped file may end the process").toContain(".mdb");

  const readAgain = (): Promise<string> => runApplication(`${program} await readAndClose(await open());`);
  if (looksNewer(formatFile, format)) return await expect(readAgain()).rejects.toThrow("can only read format");
  const [verified] = await verify(data, progress);
  steps.push(`verify of the directory says: ${JSON.stringify(verified)}`);
  if (scrubbed === "intact") expect(verified?.result).toBe("intact");
  if (verified?.result === "intact") return expect(await readAgain()).toBe("right");

  if (!hasAnyValue(data)) return;
  const salvage = await compacted(data, true);
  steps.push(`the salvage says: ${JSON.stringify(salvage ?? null).slice(0, 1_000)}`);
  const admitsLoss = salvage && ("log" in salvage || salvage.lost.length + salvage.doubtfulSlots.length > 0);
  expect(admitsLoss === true ? ["right", "lost", "lost,right"] : ["right"]).toContain(await readAgain());
});
