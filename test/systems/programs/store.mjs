// Opens a store in a directory with a long path, kills its process, and reads what was confirmed.
import { rmSync } from "node:fs";
import path from "node:path";
import { open } from "holdfast/embedded";
import { node, PATIENT, report } from "./holdfast.mjs";

const DIRECTORY = path.join("Jürgen's 店", "a long name ".repeat(8).trim(), "data");
/** Each opening adds a file to the log, and eight of them cause a checkpoint that deletes them. */
const OPENINGS = 10;
const LARGE = "x".repeat(200_000);
const [, self, role] = process.argv;

async function count(kv) {
  await kv.atomic().increment("count", 1).add(kv.stream("counts"), "one").put("large", LARGE).commit();
}

if (role === "rival") {
  await open(DIRECTORY, { timeoutMs: 1 }).catch(({ code }) => console.log(code));
} else if (role === "victim") {
  await count(await open(DIRECTORY, PATIENT));
  process.kill(process.pid, "SIGKILL");
} else {
  for (let opening = 0; opening < OPENINGS; opening++) {
    const kv = await open(DIRECTORY, PATIENT);
    await count(kv);
    await kv.close();
  }
  await node([self, "victim"]);
  const kv = await open(DIRECTORY, PATIENT);
  let messages = 0;
  for await (const _ of kv.stream("counts").read({ after: 0, wait: false })) messages++;
  const isLargeIntact = (await kv.get("large")).text() === LARGE;
  const result = { count: (await kv.get("count")).text(), messages, isLargeIntact };
  const rival = (await node([self, "rival"])).output;
  await kv.close();
  rmSync(DIRECTORY, { recursive: true }); // fails on Windows if a file is still open
  report({ ...result, rival });
}
