// Kills a process that writes a backup folder, at random points: in a full backup, between two
// files, in a retention merge. Every mark that it has confirmed must restore exactly.
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { BEGIN, restored } from "../../coordinator/backup/backup-folders.ts";
import { LONG } from "../../support/long.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";

const KILLS = LONG ? 20 : 6;
const KEYS = 7;
/** Every second step begins a file. */
const STEP_MS = 1_800_000;
const KEPT_STEPS = 6;
const FOLDER_COPY = new URL("../../../dist/coordinator/backup/folder-sink.js", import.meta.url).href;

/** Step n sets one key to n, and deletes the next one. It prints n when its mark is confirmed. */
const WRITER = `
import { FolderSink } from ${JSON.stringify(FOLDER_COPY)};
const copy = new FolderSink(process.argv[2], ${KEPT_STEPS * STEP_MS}, (text) => console.error(text));
const since = await copy.open();
for (let step = since === undefined ? ${KEYS} : Number(/\\.(\\d+)/.exec(since)[1]) + 1; ; step++) {
  const isFull = step % 150 === ${KEYS};
  if (isFull) await copy.begin();
  for (let each = isFull ? step - ${KEYS} : step; each <= step; each++) {
    await copy.write([{ key: String(each % ${KEYS}), value: String(each).padEnd(3_000) }]);
    await copy.write([{ key: String((each + 1) % ${KEYS}), value: null }]);
  }
  Date.now = () => ${BEGIN} + step * ${STEP_MS};
  await copy.mark("1." + step + "-5f0c2a91");
  console.log(step);
}`;

function stateOf(step: number) {
  const steps = Array.from({ length: KEYS - 1 }, (_, back) => step - back);
  return new Map(steps.map((each) => [String(each % KEYS), { value: String(each).padEnd(3_000) }]));
}

useOwnFolders();

test("every confirmed mark survives kill -9, and the next follower resumes", async () => {
  const random = seededRandom(SEED);
  const [script, backups] = [path.join(folder, "writer.mjs"), path.join(folder, "backups")];
  fs.writeFileSync(script, WRITER);
  let confirmed = 0;
  for (let kill = 0; kill < KILLS; kill++) {
    const child = spawn(process.execPath, [script, backups], { stdio: ["ignore", "pipe", "pipe"] });
    const closed = once(child, "close");
    let problems = "";
    child.stderr.on("data", (text) => (problems += String(text)));
    let marksLeft = 1 + Math.floor(random() * 30);
    for await (const line of createInterface(child.stdout)) {
      expect(Number(line)).toBeGreaterThan(confirmed);
      confirmed = Number(line);
      // The delay only varies the point of the kill.
      if (--marksLeft === 0) void sleep(random() * 20).then(() => child.kill("SIGKILL"));
    }
    expect([await closed, problems]).toEqual([[null, "SIGKILL"], ""]);
    const latest = await restored(backups, Infinity);
    const last = ((latest.at ?? 0) - BEGIN) / STEP_MS;
    expect(last, latest.refusal).toBeGreaterThanOrEqual(confirmed);
    for (let step = Math.max(KEYS, last - KEPT_STEPS); step <= last; step++) {
      const found = await restored(backups, BEGIN + step * STEP_MS);
      expect(found).toMatchObject({ cursor: `1.${step}-5f0c2a91` });
      expect(found.state).toEqual(stateOf(step));
    }
  }
});
