// One storage node as a real process: its ready line, its answers on the port, and how it ends.
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, describe, expect, test } from "vitest";
import { STORED_LINE_BYTES_MAX } from "../../shared/limits.ts";
import { PORT_TAKEN_STATUS } from "../../shared/process/command-line.ts";
import { LONG } from "../support/long.ts";
import { soon } from "../support/polling.ts";
import {
  killProcess,
  type NodeProcess,
  RawLink,
  startNode,
  startProgram,
  programEnv,
} from "../support/processes/node-process.ts";
import { stateWith } from "../support/states.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";

const NODE_SERVER = fileURLToPath(new URL("../../node_server", import.meta.url));
const links: RawLink[] = [];

useOwnFolders();
afterEach(() => {
  for (const link of links.splice(0)) link.close();
});

const start = (...more: string[]): NodeProcess => startNode(["0", "--data-dir", "here", ...more], folder);

async function linkTo(node: NodeProcess): Promise<RawLink> {
  const link = new RawLink((await node.ready).port);
  links.push(link);
  return link;
}

const hello = { id: 1, op: "hello", versions: [2, 2] };

describe("a running node", () => {
  test("prints one line when it is ready, and creates its data directory", async () => {
    const node = start();
    const { line, port } = await node.ready;
    expect(line).toBe(`node_server listening on 127.0.0.1:${port} id=node-${port} data=here`);
    expect(fs.existsSync(path.join(folder, "here/format.json"))).toBe(true);
    node.child.kill("SIGTERM");
    expect((await node.ended).stdout).toBe(`${line}\n`);
  });

  test.runIf(process.platform === "linux")("keeps running if its log output goes to a full disk", async () => {
    const logging = ["sh", "-c", 'exec "$@" 2>/dev/full', "sh"];
    const node = startProgram("node_server", ["0", "--data-dir", "here"], folder, logging);
    expect(await (await linkTo(node)).ask({ id: 1, op: "ping" })).toMatchObject({ status: "ok" });
    expect(await killProcess(node, "SIGTERM")).toMatchObject({ code: 0 });
  });

  test("keeps running if its log file cannot be written, and says so on standard error", async () => {
    fs.writeFileSync(path.join(folder, "file"), "in the way");
    const node = startNode(["0", "--data-dir", "unlogged", "--log-file", "file/node.log"], folder);
    const { port } = await node.ready;
    const link = new RawLink(port);
    expect(await link.ask({ id: 1, op: "ping" })).toMatchObject({ status: "ok" });
    link.close();
    const { stderr } = await killProcess(node);
    expect(stderr).toMatch(/^node_server: cannot write the log file\/node\.log: .*\. Make it writable; .*\n$/);
  });

  test.runIf(process.platform === "linux")("in the background, leaves the mode of the terminal as it is", () => {
    const start = `"${process.execPath}" "${NODE_SERVER}" 0 --data-dir here > out &`;
    const wait = "until grep -q listening out; do sleep 0.05; done";
    // At the start, the terminal has the mode of a Unix shell that edits a line.
    const script = ["stty -echo", "touch out", start, wait, "stty echo", "kill $!", "wait $!", "stty -a"].join("\n");
    const { stdout } = spawnSync("script", ["-qec", script, "/dev/null"], { cwd: folder, encoding: "utf8" });
    expect(stdout).toMatch(/ echo /);
  });

  test.runIf(process.platform === "linux")(
    "starts with few addresses, and says so when it runs out of files",
    async () => {
      const limited = ["sh", "-c", 'ulimit -v 200000000; ulimit -n 256; exec "$@"', "sh"];
      const node = startProgram("node_server", ["0", "--data-dir", "here"], folder, limited);
      for (let count = 0; count < 128; count++) {
        expect(await (await linkTo(node)).ask({ id: 1, op: "ping" })).toMatchObject({ status: "ok" });
      }
      const message = expect.stringMatching(/^128 connections .* only open 256 files; raise that with `ulimit -n`/);
      expect(await (await linkTo(node)).next()).toMatchObject({ code: "OVERLOADED", message });
      await soon(() => expect(node.said()).toContain("128 connections"));
    },
  );

  test("without the native part of LMDB, it says how to install that", async () => {
    const node = startProgram("node_server", ["0", "--data-dir", "here"], folder, ["env", "npm_config_arch=none"]);
    const { code, stderr } = await node.ended;
    expect(code).toBe(1);
    expect(stderr).toMatch(/^holdfast: the native part of LMDB does not load: .*--omit=optional.*\n$/);
  });

  test("reports the delays of its event loop and disk, and uses the id from --id", async () => {
    const node = start("--id", "apple", "--weight", "2", "--advertise", "127.0.0.1:7000");
    expect((await node.ready).line).toContain(" id=apple ");
    const link = await linkTo(node);
    expect(await link.ask({ id: 7, op: "ping" })).toEqual({
      id: 7,
      status: "ok",
      eventLoopDelayMs: expect.any(Number) as number,
      diskDelayMs: expect.any(Number) as number,
    });
    const stats = await link.ask({ id: 8, op: "stats" });
    expect(stats).toMatchObject({ id: 8, status: "ok", node: null, fence: 0, keys: 0, diskFull: false });
    expect(stats?.["eventLoopDelayMs"]).toBeGreaterThanOrEqual(0);
  });

  test("N7: answers reads with NOT_OWNER while it belongs to no cluster, and refuses what is no request", async () => {
    const node = start();
    const link = await linkTo(node);
    expect(await link.ask({ id: 3, op: "read", key: "apple" })).toMatchObject({
      id: 3,
      status: "error",
      code: "NOT_OWNER",
    });

    link.send('{"id": 2, "op"\n{"id":3,"op":"ping"}\n');
    expect(await link.next()).toMatchObject({ id: null, status: "error", code: "BAD_REQUEST" });
    expect(await link.next()).toMatchObject({ id: 3, status: "ok" });

    const large = await linkTo(node);
    large.send(`{"id":1,"pad":"${"x".repeat(STORED_LINE_BYTES_MAX)}`);
    expect(await large.next()).toMatchObject({ id: null, status: "error", code: "TOO_LARGE" });
    expect(await large.next()).toBeUndefined();

    const web = await linkTo(node);
    web.send('POST / HTTP/1.1\r\nHost: x\r\n\r\n{"id":1,"op":"ping"}\n');
    expect(await web.next()).toMatchObject({ id: null, status: "error", code: "BAD_REQUEST" });
    expect(await web.next()).toBeUndefined(); // it does not execute the body
  });
});

describe("a start that fails", () => {
  /** Returns the one line that a failed start prints on standard error. */
  async function refusalOf(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await startNode(args, folder).ended;
    expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
    expect(stderr.trimEnd().split("\n")).toHaveLength(1);
    return stderr;
  }

  test("a data directory that another process uses is refused", async () => {
    const first = start();
    await first.ready;
    expect(await refusalOf("0", "--data-dir", "here")).toMatch(
      /^node_server: another process uses the data directory here \(pid \d+\): stop it/,
    );
    expect(await (await linkTo(first)).ask({ id: 1, op: "ping" })).toMatchObject({ status: "ok" });
  });

  test("a port that is in use is refused, and the data directory is unlocked again", async () => {
    const { port } = await start().ready;
    expect(await refusalOf(String(port), "--data-dir", "there")).toContain(`127.0.0.1:${port} is already in use`);
    await startNode(["0", "--data-dir", "there"], folder).ready;
  });

  test("a child of `up` reports a port that is in use by its exit status", async () => {
    const taken = String((await start().ready).port);
    for (const ports of [[taken], ["0", "--http", taken]]) {
      // Its standard input must stay open, or it would stop.
      const child = spawn(process.execPath, [NODE_SERVER, ...ports, "--data-dir", "there", "--with-parent"], {
        cwd: folder,
        env: programEnv(),
      });
      expect(await once(child, "exit")).toEqual([PORT_TAKEN_STATUS, null]);
    }
  });

  test("a data directory that cannot be created is refused", async () => {
    fs.writeFileSync(path.join(folder, "file"), "in the way");
    expect(await refusalOf("0", "--data-dir", "file/deeper")).toMatch(
      /^node_server: .*'file\/deeper'\. Move the file away .*--data-dir$/m,
    );
  });

  test("a data directory with a newer format is refused", async () => {
    fs.mkdirSync(path.join(folder, "here"));
    const format = { format: 99, incarnation: "0a0b0c0d-0000-4000-8000-000000000001" };
    fs.writeFileSync(path.join(folder, "here/format.json"), JSON.stringify(format));
    expect(await refusalOf("0", "--data-dir", "here")).toContain("has format 99");
  });

  const usageErrors: [string[], string][] = [
    [[], "the port is missing"],
    [["0"], "needs --data-dir"],
    [["5001", "--weight", "0"], "from 1 to 100"],
    [["abc"], 'a number from 1 to 65535, not "abc"'],
    [["70000"], "from 1 to 65535"],
    [["5001", "--id", "-"], "must be a letter or a digit"],
    [["5001", "--advertise", "nowhere"], "is not an address"],
  ];
  test.each(LONG ? usageErrors : usageErrors.slice(0, 3))(
    "arguments %j are a usage error with status 2",
    async (args, words) => {
      const { code, stdout, stderr } = await startNode(args, folder).ended;
      expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
      expect(stderr).toMatch(/^node_server: .*\nSee \.\/node_server --help\.\n$/);
      expect(stderr).toContain(words);
    },
  );
});

/** Makes a blank node the first member of a new cluster. The node writes this to its log. */
const init = {
  id: 2,
  op: "init",
  cluster: "0a0b0c0d-0000-4000-8000-000000000001",
  node: "apple",
  seed: 7,
  owner: "0a0b0c0d-0000-4000-8000-000000000002",
  ballot: [1, 1],
  state: stateWith(1),
};

describe("a node that ends", () => {
  test("keeps an acknowledged identity after SIGKILL, even if --id differs", async () => {
    const first = start();
    expect(await (await linkTo(first)).ask(init)).toMatchObject({ id: 2, status: "ok" });
    first.child.kill("SIGKILL");
    await first.ended;
    const second = start("--id", "pear");
    expect((await second.ready).line).toContain(" id=apple ");
    expect(await (await linkTo(second)).ask(hello)).toMatchObject({ cluster: init.cluster, node: "apple" });
  });

  // `prlimit --fsize` makes every write to the log fail.
  const limits = spawnSync("prlimit", ["--version"]).status === 0;
  test.skipIf(!limits)("N10: ends with status 1 if it cannot write its log, and sends no answer", async () => {
    const node = start();
    const link = await linkTo(node);
    await link.ask({ id: 1, op: "ping" }); // connected before the node can end
    expect(spawnSync("prlimit", ["--pid", String(node.child.pid), "--fsize=1:1"]).status).toBe(0);
    expect(await link.ask(init)).toBeUndefined();
    const { code, stderr } = await node.ended;
    expect(code).toBe(1);
    expect(stderr).toContain("the disk failed");
  });

  test("N10: ends with status 1 if its data directory is moved away or deleted", async () => {
    const node = start();
    await node.ready;
    fs.renameSync(path.join(folder, "here"), path.join(folder, "elsewhere"));
    const { code, stderr } = await node.ended;
    expect(code).toBe(1);
    expect(stderr).toMatch(/here.* was deleted, moved or replaced.*the files of this node are gone/);
  });

  test.each(["SIGTERM", "SIGINT"] as const)(
    "closes its connections and ends with status 0 after %s",
    async (signal) => {
      const node = start();
      const link = await linkTo(node);
      await link.ask({ id: 1, op: "ping" });
      node.child.kill(signal);
      expect(await link.next()).toBeUndefined();
      expect(await node.ended).toMatchObject({ code: 0, signal: null });
    },
  );

  test("N1: keeps its incarnation after SIGKILL, and gets a new one with an empty directory", async () => {
    const first = start();
    const before = await (await linkTo(first)).ask(hello);
    expect(before).toMatchObject({ id: 1, status: "ok", role: "node", cluster: null, node: null });
    first.child.kill("SIGKILL");
    expect(await first.ended).toMatchObject({ signal: "SIGKILL" });
    const after = await (await linkTo(start())).ask(hello);
    expect(after?.["incarnation"]).toBe(before?.["incarnation"]);
    const other = await (await linkTo(startNode(["0", "--data-dir", "other"], folder))).ask(hello);
    expect(other?.["incarnation"]).not.toBe(before?.["incarnation"]);
  });
});
