// Runs shared-worker.mjs in a thread, and passes its signals on. SIGUSR2 terminates the thread and
// starts another. Meanwhile the main thread is a guest, so the successor can be in this process.
import { writeSync } from "node:fs";
import { Worker } from "node:worker_threads";

const argv = process.argv.slice(2);
// Without `stdout`, Node.js would make the descriptor non-blocking, and `writeSync` could fail.
const start = () => new Worker(new URL("shared-worker.mjs", import.meta.url), { argv, stdout: true });
let thread = start();

async function replaceThread() {
  const { open } = await import("holdfast/embedded");
  const kv = await open(argv[0], { shared: true, timeoutMs: 60_000 });
  await thread.terminate();
  thread = start();
  await kv.get("count");
  await kv.close();
  writeSync(1, `${JSON.stringify({ kind: "terminated" })}\n`);
}

for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => thread.postMessage(signal));
process.on("SIGUSR2", () => void replaceThread());
