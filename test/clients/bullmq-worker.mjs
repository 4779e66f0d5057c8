// A worker that bullmq-kills.test.ts can kill. It writes a line to a file when it starts a job.
// Arguments: the folder of the build, the coordinators' addresses, the file.
import { openSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { withBackend } from "bullmq";

const [build, addresses, file] = process.argv.slice(2);
const { connect } = await import(`${build}shared/client/client.js`);
const { bullmqBackend } = await import(`${build}shared/client/adapters/bullmq.js`);
const { Worker } = withBackend(bullmqBackend(() => connect(addresses)));
const log = openSync(file, "a");

const options = { connection: {}, concurrency: 50, lockDuration: 4_000, stalledInterval: 500, maxStalledCount: 100 };
const worker = new Worker(
  "mail",
  async ({ id, stalledCounter }) => {
    writeSync(log, `${id} ${stalledCounter}\n`);
    await sleep(Math.random() * 20);
  },
  options,
);
worker.on("error", () => {}); // such as a lock that was lost while there was no leader
process.on("disconnect", () => process.exit(0));
