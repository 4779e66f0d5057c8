// One run of a crash loop, for life.mjs: it counts itself, and ends without `close`.
import { open } from "../../dist/coordinator/embedded/embedded.js";
import { timeSource } from "../../dist/shared/process/time-source.js";

const [ending, date] = process.argv.slice(2);
timeSource.wallClockMs = () => Math.floor(Number(date) + performance.now());

const kv = await open("data", { timeoutMs: 60_000 });
await kv.increment("short runs");
if (ending === "exit") process.exit();
if (ending === "throw") throw new Error("a setting is missing");
process.kill(process.pid, ending);
