// `open` with `shared`, in several processes: takeovers, handovers, and who may connect.
import { once } from "node:events";
import fs from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import path from "node:path";
import { expect, test } from "vitest";
import { freePort } from "../../support/ports.ts";
import { killProcess, type NodeProcess, startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { runApplication, startApplication } from "./applications.ts";

useOwnFolders();

const OPEN = "const kv = await open({ shared: true });";
const STAY = 'const alive = setInterval(() => {}, 1_000); process.once("SIGTERM", () => clearInterval(alive));';

/** It runs the store if it is the first. SIGTERM lets it end by itself. */
async function idleProcess(code = OPEN): Promise<NodeProcess> {
  const started = startApplication(`${code} ${STAY} console.log("ready");`);
  await started.ready;
  return started;
}

function command(...words: string[]): NodeProcess {
  return startProgram("runtime", words, folder);
}

test("processes that start together share one new store", async () => {
  const count = `${OPEN} for (let i = 0; i < 50; i++) await kv.increment("count");`;
  await Promise.all(
    [count, count, `${count} await kv.close();`, `${count} await kv.close();`].map((code) => runApplication(code)),
  );
  expect(await runApplication('console.log((await (await open()).get("count")).text());')).toBe("200");
  expect(fs.readdirSync(path.join(folder, "data/up")).filter((name) => /sock|secret/.test(name))).toEqual([]);
});

test("threads share it, too", async () => {
  const output = await runApplication(
    `import { once } from "node:events";
     import { isMainThread, Worker } from "node:worker_threads";
     const work = () => once(new Worker(new URL(import.meta.url)), "exit");
     if (isMainThread) await Promise.all([work(), work(), work()]);
     ${OPEN}
     for (let i = 0; i < 20; i++) await kv.increment("count");
     if (isMainThread) console.log((await kv.get("count")).text());`,
  );
  expect(output).toBe("80");
});

test("guests reach a holder that accepts connections more slowly than they retry", async () => {
  const block = "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300)";
  await idleProcess(`${OPEN} setInterval(() => ${block}, 1).unref();`);
  const output = await runApplication(
    `const clients = await Promise.all(Array.from({ length: 12 }, () => open({ shared: true })));
     await Promise.all(clients.map((kv) => kv.increment("count")));
     console.log((await clients[0].get("count")).text());`,
  );
  expect(output).toBe("12");
});

test("when the holder is killed, a watch and a stream's reader resume", async () => {
  const holder = await idleProcess(`${OPEN} await kv.put("a", "1"); await kv.stream("feed").add("one");`);
  const guest = startApplication(
    `${OPEN}
     const reading = (async () => {
       const seen = [];
       for await (const { value } of kv.stream("feed").read({ after: 0 })) if (seen.push(value) === 2) return seen;
     })();
     for await (const { entry } of kv.watch({ prefix: "a" })) if ((console.log(entry.text()), entry.text() === "2")) break;
     console.log((await reading).join());`,
  );
  await guest.ready;
  await killProcess(holder);
  await runApplication(`${OPEN} await kv.put("a", "2"); await kv.stream("feed").add("two");`);
  expect(await guest.ended).toMatchObject({ code: 0, stdout: "1\n2\none,two\n", stderr: "" });
});

test("a holder ends by itself while another process writes large values, and none of them fails", async () => {
  const holder = await idleProcess();
  const guest = startApplication(
    `${OPEN}
     let isOver = false;
     process.on("SIGTERM", () => (isOver = true));
     const write = async () => { while (!isOver) await kv.put("large", Buffer.alloc(400_000)); };
     await kv.put("a", "1");
     console.log("ready");
     await Promise.all([write(), write(), write()]);
     console.log(parseInt((await kv.put("a", "2")).version));`,
  );
  await guest.ready;
  expect(await killProcess(holder, "SIGTERM")).toMatchObject({ code: 0, stderr: "" });
  expect(await killProcess(guest, "SIGTERM")).toMatchObject({ code: 0, stdout: "ready\n2\n", stderr: "" });
});

test("a holder of two stores ends by itself while both get large values", async () => {
  const openBoth = `const options = { shared: true, timeoutMs: 60_000 };
    const stores = [await open(options), await (await load())("./other", options)];`;
  const holder = await idleProcess(openBoth);
  const guest = startApplication(
    `${openBoth}
     const write = async (kv, key) => { for (;;) await kv.put(key, Buffer.alloc(200_000)); };
     for (const kv of stores) for (const key of "abcdefgh") void write(kv, key);
     for (const kv of stores) await kv.put("a", "1");
     console.log("ready");`,
  );
  await guest.ready;
  expect(await killProcess(holder, "SIGTERM")).toMatchObject({ code: 0, stderr: "" });
});

test("a holder ends by itself although a suspended guest leaves its changes unread", async () => {
  const holder = await idleProcess(
    `${OPEN} process.once("SIGTERM", async () => { for (let i = 0; i < 9; i++) await kv.put("a" + i, Buffer.alloc(200_000)); });
     await kv.put("a", "1");`,
  );
  const guest = startApplication(
    `${OPEN} for await (const { key } of kv.watch()) if ((console.log(key), key === "a8")) break;`,
  );
  await guest.ready;
  guest.child.kill("SIGSTOP");
  expect(await killProcess(holder, "SIGTERM")).toMatchObject({ code: 0, stderr: "" });
  guest.child.kill("SIGCONT");
  expect(await guest.ended).toMatchObject({ code: 0, stderr: "" });
});

test("while the holder is suspended, open and operations name its pid, and then their processes end", async () => {
  const holder = await idleProcess();
  const failure = '.then(() => "ok", ({ message }) => message)';
  const guest = await idleProcess(
    `${OPEN} const limit = { timeoutMs: 1_500 };
     process.once("SIGTERM", async () => {
       for (let i = 0; i < 2; i++) console.log(await kv.get("a", limit)${failure}, "\\n", await kv.put("a", "1", limit)${failure});
     });`,
  );
  holder.child.kill("SIGSTOP");
  const [{ stdout }, opening, shell] = await Promise.all([
    killProcess(guest, "SIGTERM"),
    runApplication(`console.log(await open({ shared: true, timeoutMs: 500 })${failure});`),
    command("get", "a").ended,
  ]);
  const naming = expect.stringContaining(`(pid ${holder.child.pid})`) as string;
  expect([...stdout.trim().split("\n").slice(1), opening, shell.stderr]).toEqual(
    Array.from({ length: 6 }, () => naming),
  );
});

test("the ping before a write does not keep its process alive while the holder is suspended", async () => {
  const holder = await idleProcess();
  // A write pings after a second of silence. The last timer fires only if a longer one is pending.
  const guest = await idleProcess(
    `${OPEN} process.once("SIGTERM", async () => {
       await new Promise((resolve) => setTimeout(resolve, 1_100));
       await Promise.allSettled([kv.get("a", { timeoutMs: 100 }), kv.put("b", "1", { timeoutMs: 100 })]);
       setTimeout(() => process.exit(1), 30_000).unref();
     });`,
  );
  holder.child.kill("SIGSTOP");
  expect(await killProcess(guest, "SIGTERM")).toMatchObject({ code: 0, stderr: "" });
});

test.each([
  [true, false],
  [false, true],
])("a holder with shared: %s refuses an open with shared: %s, and names the option", async (first, second) => {
  await idleProcess(`await open({ shared: ${first} });`);
  const output = await runApplication(
    `console.log(await open({ shared: ${second}, timeoutMs: 300 }).catch(({ code, message }) => code + " " + message));`,
  );
  expect(output).toMatch(/^LOCKED another process \(pid \d+\).*\{ shared: true \}/);
});

test("a connection gets nothing without the secret, which only the owner can read", async () => {
  await idleProcess();
  const [socket, secret] = ["shared.sock", "secret"].map((name) => path.join(folder, "data/up", name)) as [
    string,
    string,
  ];
  expect([socket, secret].map((file) => fs.statSync(file).mode & 0o777)).toEqual([0o600, 0o600]);
  for (const line of [
    { to: "leader", proof: "0".repeat(32) },
    { to: "leader" },
    { id: 1, op: "get", key: "a" },
    "x".repeat(2_000),
  ]) {
    const received: unknown[] = [];
    const connection = connect(socket).on("data", (chunk) => received.push(chunk));
    connection.write(`${JSON.stringify(line)}\n`);
    await once(connection, "close");
    expect(received).toEqual([]);
  }
});

test("the shell, export and follow need no port, and follow outlives a holder", async () => {
  const first = await idleProcess(`${OPEN} await kv.put("a", "1"); await kv.stream("feed").add("hi");`);
  const follower = command("follow", "backups");
  await follower.ready;
  expect(await command("get", "a").ended).toMatchObject({ code: 0, stdout: "a -> 1\n" });
  expect((await command("export", "-").ended).stdout).toContain('"key":"a"');
  await idleProcess();
  await killProcess(first);
  await runApplication(`${OPEN} await kv.put("after", "2");`);
  const backups = path.join(folder, "backups");
  const files = (): string[] => fs.readdirSync(backups).filter((name) => name.endsWith(".ndjson"));
  await expect
    .poll(() =>
      files()
        .map((name) => fs.readFileSync(path.join(backups, name), "utf8"))
        .join(),
    )
    .toContain('"after"');
  expect(fs.readFileSync(path.join(backups, ".gitignore"), "utf8")).toContain("*");
});

test("an idle guest takes over, with its port", async () => {
  const port = await freePort();
  const holder = await idleProcess(`${OPEN} await kv.put("a", "1");`);
  await idleProcess(`await open({ shared: true, port: ${port} });`);
  await killProcess(holder);
  await expect
    .poll(async () => (await command("get", "a", "--connect", `127.0.0.1:${port}`).ended).stdout)
    .toBe("a -> 1\n");
});

test("a guest whose port is taken still takes over, and warns", async () => {
  const holder = await idleProcess();
  await using other = createServer().listen(await freePort(), "127.0.0.1");
  await once(other, "listening");
  const guest = await idleProcess(`await open({ shared: true, port: ${(other.address() as AddressInfo).port} });`);
  await killProcess(holder);
  await expect.poll(guest.said).toMatch(/runs the store, but without its ports: .* is already in use/);
  expect(await runApplication(`${OPEN} console.log(await kv.get("a"));`)).toBe("null");
});

test("a guest does not bring back a store that was deleted, until it calls open", async () => {
  const holder = await idleProcess();
  const guest = await idleProcess(
    `${OPEN} process.once("SIGTERM", async () => {
       // A write that is sent before the guest notices the kill has an unknown outcome. A read has none.
       console.log(await kv.get("a").catch(({ code }) => code));
       console.log(await kv.put("a", "1").catch(({ code }) => code), (await import("node:fs")).existsSync("data"));
       console.log((await (await open({ shared: true })).put("a", "1")).version);
       console.log(await kv.put("a", "1").catch(({ message }) => message));
     });`,
  );
  holder.child.kill("SIGSTOP");
  fs.rmSync(path.join(folder, "data"), { recursive: true });
  await killProcess(holder);
  expect(await killProcess(guest, "SIGTERM")).toMatchObject({
    stdout: expect.stringMatching(/STORE_FAILED\nSTORE_FAILED false\n1\..*\n.*was closed or replaced/),
  });
});
