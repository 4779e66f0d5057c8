// Many stores in one process, and stores in a process that is at a limit of the system.
import { expect, test } from "vitest";
import { LONG, longTest } from "../../support/long.ts";
import { useOwnFolders } from "../../support/processes/own-folder.ts";
import { runApplication } from "./applications.ts";

useOwnFolders();

const MIB = 1024 * 1024;
/** `leave` lowers a limit of the process, so that it has this much left. */
const HELPERS = `
  import assert from "node:assert/strict";
  import { execFileSync } from "node:child_process";
  import fs from "node:fs";
  const openIn = await load();
  const openStore = (name) => openIn("store-" + name, { timeoutMs: 60_000 });
  const status = (name) => Number(fs.readFileSync("/proc/self/status", "utf8").split(name + ":")[1].match(/\\d+/));
  const used = {
    as: () => status("VmSize") * 1024,
    nofile: () => fs.readdirSync("/proc/self/fd").length,
  };
  const limit = (name, value) => execFileSync("prlimit", ["--pid", process.pid, "--" + name + "=" + value + ":"]);
  const leave = (name, left) => limit(name, used[name]() + left);
  const works = async (kv, value) => (await kv.put("a", value), (await kv.get("a")).text() === value);
`;

const COUNT = LONG ? 100 : 8;

test(`${COUNT} stores work in one process, and take few addresses and no threads`, { timeout: 600_000 }, async () => {
  const output = await runApplication(
    `${HELPERS}
     const first = await openStore("first");
     const threads = status("Threads");
     const stores = await Promise.all(Array.from({ length: ${COUNT} }, (_, name) => openStore(name)));
     const working = await Promise.all([first, ...stores].map((kv, name) => works(kv, "value " + name)));
     console.log(JSON.stringify({ working, threads: status("Threads") - threads, addresses: used.as() }));`,
  );
  const { working, threads, addresses } = JSON.parse(output) as Record<string, unknown>;
  expect({ working, threads }).toEqual({ working: Array.from({ length: COUNT + 1 }, () => true), threads: 0 });
  expect(addresses).toBeLessThan((4096 + 16 * COUNT) * MIB);
});

interface Limit {
  readonly name: string;
  /** Code that brings the process close to it. */
  readonly approach: string;
  readonly flags?: string;
}

/** Takes thousands of maps, and far more where the system allows them. */
const MAPS: Limit = {
  name: "memory maps",
  // Each of these buffers takes two maps.
  approach: `const left = () => fs.readFileSync("/proc/sys/vm/max_map_count") - fs.readFileSync("/proc/self/maps", "utf8").split("\\n").length;
      globalThis.buffers = [];
      for (let count; (count = (left() - 4_200) >> 1) > 0; )
        while (count-- > 0) buffers.push(new ArrayBuffer(1, { maxByteLength: 2 ** 17 }));`,
};

test.each<Limit>([
  { name: "open files", approach: 'leave("nofile", 80);' },
  { name: "address space", approach: `leave("as", ${1_090 * MIB});` },
  ...(LONG ? [MAPS] : []),
  { name: "heap", approach: "", flags: "--max-old-space-size=64 --max-semi-space-size=1" },
])("near the limit of $name, open throws, and the other stores keep working", async ({ name, approach, flags }) => {
  const output = await runApplication(
    `${HELPERS}
     const stores = [await openStore("first")];
     ${approach}
     const refusals = new Set();
     const tryOpen = (name) =>
       openStore(name).then((kv) => stores.push(kv), ({ code, message }) => void refusals.add(code + message.split(", and")[1]));
     await Promise.all(Array.from({ length: 30 }, (_, name) => tryOpen("concurrent-" + name)));
     while (await tryOpen(stores.length));
     // Enough for each store to start another file of its log.
     const working = [];
     for (const letter of "abc") working.push(...(await Promise.all(stores.map((kv) => works(kv, letter.repeat(500_000))))));
     await Promise.all(stores.map((kv) => kv.close()));
     working.push(await works(await openStore("last"), "1"));
     console.log(JSON.stringify({ refusals: [...refusals], working: [...new Set(working)] }));`,
    ["env", `NODE_OPTIONS=${flags ?? ""}`],
  );
  expect(JSON.parse(output)).toEqual({
    refusals: [
      expect.stringMatching(`^STORE_FAILED is near its limit of ${name}\\. Close a store, or raise the limit`),
    ],
    working: [true],
  });
});

test("with any number of descriptors left, the first open throws or works, and leaks none", async () => {
  const output = await runApplication(
    `${HELPERS}
     await (await openStore("first")).close();
     leave("nofile", 40);
     const before = used.nofile();
     const taken = [];
     assert.throws(() => { for (;;) taken.push(fs.openSync("/dev/null")); }, { code: "EMFILE" });
     let kv;
     while (!(kv = await openStore("first").catch(({ message }) => void console.log(message)))) fs.closeSync(taken.pop());
     for (const descriptor of taken) fs.closeSync(descriptor);
     console.log(await works(kv, "1"), await kv.close().then(used.nofile) - before);`,
  );
  const lines = output.split("\n");
  expect(lines.pop()).toBe("true 0");
  for (const line of lines) expect(line).toMatch(/EMFILE(?!.*backup)/);
});

test("a table that cannot map its file is refused, and one that cannot grow commits when it can", async () => {
  const output = await runApplication(
    `${HELPERS}
     const { Table } = await import("./node_modules/holdfast/dist/storage-node/engine/table/table.js");
     const { checkFiles } = await import("./node_modules/holdfast/dist/storage-node/engine/table/files.js");
     const { NEVER } = await import("./node_modules/holdfast/dist/storage-node/engine/table/format.js");
     const openTable = async (name) => (await checkFiles(name), Table.open(name, { mapBytes: ${MIB}, stuckMs: 60_000 }));
     const tables = [await openTable("a"), await openTable("b")];
     const value = Buffer.alloc(${MIB});
     const changes = Array.from({ length: 40 }, (_, key) => ({ key: Buffer.of(0, 0, key), value, oldRemovableFrom: NEVER }));
     const commitAll = () => Promise.all(tables.map((table) => table.commit({ changes }).then(() => "ok", ({ code }) => code)));
     await checkFiles("c");
     fs.truncateSync("c/data.mdb", ${200 * MIB});
     leave("as", ${100 * MIB});
     console.log(await openTable("c").catch(({ message }) => message));
     console.log(String(await commitAll()));
     leave("as", ${800 * MIB});
     console.log(String(await commitAll()));`,
  );
  expect(output.split("\n")).toEqual([
    expect.stringMatching(/has 210 MB, but this process may not use enough addresses .*`ulimit -v`/),
    "ENOSPC,ENOSPC",
    "ok,ENOSPC", // the first one may need what is left
  ]);
});

test("where addresses are scarce, the first table can grow to half of them, and others to a quarter", async () => {
  const output = await runApplication(
    `${HELPERS}
     const { GuardedTable } = await import("./node_modules/holdfast/dist/storage-node/engine/table/guarded-table.js");
     const { checkFiles } = await import("./node_modules/holdfast/dist/storage-node/engine/table/files.js");
     for (const name of ["first", "second"]) {
       await checkFiles(name);
       leave("as", 2 ** 36);
       const table = new GuardedTable(name, () => {});
       table.connect({ mapBytes: ${MIB}, stuckMs: 60_000 });
       console.log((table.sizes().growth / 2 ** 36).toFixed(2));
     }`,
  );
  expect(output).toBe("0.50\n0.25");
});

longTest("a store grows through several checkpoints while it is read, and opens again", async () => {
  const output = await runApplication(
    `let kv = await open();
     const valueOf = (key) => String(key % 10).repeat(500_000);
     const has = async (key) => (await kv.get("key " + key)).text() === valueOf(key);
     let wrong = 0;
     for (let key = 0; key < 600; key++) {
       await kv.put("key " + key, valueOf(key));
       if (!(await has(key >> 2))) wrong++;
     }
     await kv.close();
     kv = await open();
     for (let key = 0; key < 600; key++) if (!(await has(key))) wrong++;
     console.log(wrong, (await import("node:fs")).statSync("data/up/A/table/data.mdb").size > 200e6);`,
  );
  expect(output).toBe("0 true");
});
