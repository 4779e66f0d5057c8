// Uses each entry of the package, to be bundled. Its arguments are the options of `open`, as JSON.
// It has no top-level `await`, which CommonJS lacks.
import { connect, KvError } from "holdfast";
import { open } from "holdfast/embedded";
import { bullmqBackend } from "holdfast/bullmq";
import { Queue, setDefaultBackendFactory, Worker } from "bullmq";

async function main(options) {
  const kv = await open("./data", options);
  const remote = await connect({ timeoutMs: options.timeoutMs }); // finds the port by itself
  setDefaultBackendFactory(bullmqBackend(kv));
  const queue = new Queue("mails", { connection: {} });
  await queue.add("confirm", "ann");
  const worker = new Worker("mails", async ({ data }) => data, { connection: {} });
  const mailed = await new Promise((resolve) => worker.on("completed", (_job, result) => resolve(result)));
  await kv.put("mailed", mailed);
  console.log((await remote.get("mailed")).text());
  await kv.put("mailed", "", { ifAbsent: true }).catch((error) => console.log(error instanceof KvError, error.code));
  for (const page of options.http ? ["", "console/uPlot.esm.js", "keys/mailed", "metrics"] : [])
    console.log((await fetch(`http://127.0.0.1:${options.http}/${page}`)).status);
  for (const one of [worker, queue, remote, kv]) await one.close();
}

main(JSON.parse(process.argv[2])).catch((error) => console.log(error.code, error.message));
