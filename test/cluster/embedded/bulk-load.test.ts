// `insertMany` into a store of `open`, in a process with a small heap. `RECORDS` sets the size.
import { expect, test } from "vitest";
import { LONG } from "../../support/long.ts";
import { useOwnFolders } from "../../support/processes/own-folder.ts";
import { startApplication } from "./applications.ts";

const RECORDS = Number(process.env["RECORDS"] ?? (LONG ? 1_000_000 : 3_000));

useOwnFolders();

test("a load needs a heap of 256 MiB, and never blocks the event loop for 100 ms", { timeout: 3_600_000 }, async () => {
  const { code, stdout, stderr } = await startApplication(
    `import fs from "node:fs";
     const SCHEDSTAT = "/proc/thread-self/schedstat";
     const hasSchedstat = fs.existsSync(SCHEDSTAT);
     function cpuMs() {
       const { user, system } = process.cpuUsage();
       return hasSchedstat ? parseInt(fs.readFileSync(SCHEDSTAT, "latin1")) / 1e6 : (user + system) / 1e3;
     }
     function* records() {
       for (let at = 0; at < ${RECORDS}; at++)
         yield { slug: "issue-" + at, project: at % 100, rank: (at * 7919) % 1e6, title: "A title. ".repeat(10) };
     }
     const kv = await open();
     const issues = kv.collection("issues", {
       schema: { "~standard": { version: 1, validate: (value) => ({ value }) } },
       unique: { slug: ["slug"] },
       indexes: { project: { by: ["project"], sort: ["rank"] } },
     });
     await issues.prepare();
     let [lastMs, blockMs, heapMiB] = [cpuMs(), 0, 0];
     function sample() {
       blockMs = Math.max(blockMs, cpuMs() - lastMs);
       heapMiB = Math.max(heapMiB, process.memoryUsage().heapUsed >> 20);
       lastMs = cpuMs();
     }
     const timer = setInterval(sample, 5);
     const { inserted } = await issues.insertMany(records());
     sample();
     clearInterval(timer);
     const indexed = await issues.count("project", { project: 0 });
     await kv.close();
     console.log(JSON.stringify({ inserted, indexed, blockMs, heapMiB }));`,
    ["env", "NODE_OPTIONS=--max-old-space-size=256"],
  ).ended;
  expect(code, stderr).toBe(0);
  console.log(stdout);
  const figures = JSON.parse(stdout) as { blockMs: number };
  expect(figures).toMatchObject({ inserted: RECORDS, indexed: Math.ceil(RECORDS / 100) });
  expect(figures.blockMs).toBeLessThan(100);
});
