// Run by runtimes.test.ts: <program> runtimes-embedded.mjs <library> <directory> kill|idle
const [library, directory, end] = process.argv.slice(2);
const { open } = await import(library);
const kv = await open(directory, { timeoutMs: 60_000 });
const feed = kv.stream("ends");
await kv.atomic().increment("starts", 1).add(feed, end).commit();
if (end === "kill") process.kill(process.pid, "SIGKILL");
const messages = [];
for await (const { value } of feed.read({ after: 0, wait: false })) messages.push(value);
console.log(JSON.stringify({ starts: (await kv.get("starts")).text(), messages }));
