// Applications whose framework has changed the process: its globals, its sockets, or its directory.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { freePort } from "../../support/ports.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { runApplication } from "./applications.ts";

useOwnFolders();

test("a relative path means the working directory at the call", async () => {
  fs.mkdirSync(path.join(folder, "elsewhere"));
  await runApplication(
    `const opening = (await load())("./data", { timeoutMs: 60_000 });
     process.chdir("elsewhere");
     await (await opening).close();`,
  );
  expect(fs.readdirSync(path.join(folder, "elsewhere"))).toEqual([]);
  expect(fs.readdirSync(path.join(folder, "data"))).toContain("up");
});

test.each(["port", "http"])("workers of node:cluster cannot give two stores the same %s", async (option) => {
  const output = await runApplication(
    `import cluster from "node:cluster";
     import { once } from "node:events";
     if (cluster.isPrimary) {
       for (const _ of [1, 2]) console.log((await once(cluster.fork(), "message"))[0]);
       for (const worker of Object.values(cluster.workers)) worker.process.kill();
     } else {
       const options = { ${option}: ${await freePort()}, timeoutMs: 60_000 };
       const opening = (await load())("data-" + cluster.worker.id, options);
       process.send(await opening.then(() => "opened", (error) => error.message));
     }`,
  );
  expect(output.split("\n")).toEqual(["opened", expect.stringContaining("in use")]);
});

test("a test cluster works with the globals of another realm, and with intercepted sockets", async () => {
  const output = await runApplication(
    `import { Socket } from "node:net";
     import { runInNewContext } from "node:vm";
     // Vitest does this for jsdom, and in its VM pools. A new realm of Node.js 20 lacks Symbol.dispose.
     Object.assign(globalThis, runInNewContext("({ Uint8Array, ArrayBuffer, Symbol })"));
     // The sockets of nock and MSW break when they are resumed with this option.
     const { connect: realConnect } = Socket.prototype;
     Socket.prototype.connect = function connect(...args) {
       if (args.flat()[0].onread) throw new Error("onread is not supported");
       return realConnect.apply(this, args);
     };
     const { startCluster } = await import("holdfast/testing");
     const cluster = await startCluster({ electionTimeoutMs: 60_000 });
     const kv = await cluster.connect({ timeoutMs: 60_000 });
     for (const size of [3, 300_000]) {
       const value = Buffer.alloc(size, 200);
       await kv.put("photo", value);
       console.log(value.equals((await kv.get("photo")).bytes));
     }
     await cluster.close();`,
  );
  expect(output).toBe("true\ntrue");
});
