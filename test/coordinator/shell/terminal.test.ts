import { EventEmitter } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { Notices } from "../../../coordinator/shell/io/options.ts";
import { KvError } from "../../../shared/errors.ts";
import { soon } from "../../support/polling.ts";
import { CTRL_C, CTRL_D, openTerminal } from "./open-terminal.ts";
import { FakeCluster } from "./fake-cluster.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";

simulateSlots(); // the expected figures are those of 4,096 slots

function threeNodes(): FakeCluster {
  const cluster = new FakeCluster();
  for (const [index, id] of ["A", "B", "C"].entries()) cluster.addNode(id, `127.0.0.1:${5001 + index}`);
  cluster.values.set("apple", "123");
  return cluster;
}

/** Makes topology operations wait. Each call of the result lets one of them take a step. */
function stepwise(cluster: FakeCluster, lines: number): () => void {
  const waiting: (() => void)[] = [];
  cluster.progressLines = lines;
  cluster.pace = () => new Promise((resolve) => void waiting.push(resolve));
  return () => waiting.shift()?.();
}

describe("an interactive shell", () => {
  test("shows the banner and a prompt, runs commands, and ends with exit", async () => {
    const terminal = openTerminal(threeNodes(), { info: ["Data in data/up"] });
    await terminal.shows(
      /^Distributed KV Store with Consistent Hashing\nCommands: [^]*exit\n.*\nData in data\/up\n\n> $/,
    );
    for (const line of terminal.screen().split("\n")) expect(line.length).toBeLessThanOrEqual(80);
    terminal.type("get apple\r");
    await terminal.shows(/apple -> 123\n> $/);
    terminal.type("exit\r");
    await terminal.shows(/This does not stop the cluster\.\n$/);
    expect(await terminal.status).toBe(0);
  });

  test("shows the size of a photo, and how to save it", async () => {
    const cluster = threeNodes();
    cluster.values.set("photo", { base64: "/".repeat(4_000) });
    const terminal = openTerminal(cluster);
    terminal.type("get photo\r");
    await terminal.shows(/photo -> \(2\.9 KiB, not text\)\nTo save it: \.\/runtime get photo --raw > file\n> $/);
    terminal.type(CTRL_D);
    await terminal.status;
  });

  test("shows in the prompt which node it reads from", async () => {
    const terminal = openTerminal(threeNodes());
    terminal.type("switch B\r");
    await terminal.shows(/goes back\.\nB> $/);
    terminal.type("switch\r");
    await terminal.shows(/\n> $/);
    terminal.type(CTRL_D);
    expect(await terminal.status).toBe(0);
  });

  test("clears the line on Ctrl-C, and ends if the line is empty and Ctrl-C comes twice", async () => {
    const terminal = openTerminal(threeNodes());
    await terminal.shows(/> $/);
    terminal.type("removenode A");
    await terminal.shows(/removenode A/);
    terminal.type(CTRL_C);
    await terminal.shows(/\^C\n> $/);
    terminal.type(CTRL_C);
    await terminal.shows(/press Ctrl-C again, or type exit\)\n> $/);
    terminal.type("get apple\r");
    await terminal.shows(/apple -> 123\n> $/);
    terminal.type(CTRL_C);
    await terminal.shows(/type exit\)\n> $/);
    terminal.type(CTRL_C);
    expect(await terminal.status).toBe(0);
  });

  test("Ctrl-R finds earlier lines, and Enter brings one back to the prompt", async () => {
    const terminal = openTerminal(threeNodes());
    terminal.type("get apple\rput pear 5\rget pear\r");
    await terminal.shows(/pear -> 5\n> $/);
    terminal.type("\u0012pear");
    await terminal.shows(/history: .*pear get pear$/);
    terminal.type("\u0012");
    await terminal.shows(/put pear 5$/);
    terminal.type("\r");
    await terminal.shows(/> put pear 5$/);
    terminal.type("0\rget pear\r");
    await terminal.shows(/pear -> 50\n> $/);
    terminal.type("\u0012nothing");
    await terminal.shows(/\(not found\)$/);
    terminal.type(CTRL_C);
    await terminal.shows(/> $/);
    terminal.type(CTRL_D);
    expect(await terminal.status).toBe(0);
  });

  test("prints notices above the line that is being typed", async () => {
    const notices: Notices = new EventEmitter();
    const terminal = openTerminal(threeNodes(), { notices });
    await terminal.shows(/> $/);
    terminal.type("get ap");
    await terminal.shows(/get ap$/);
    notices.emit("notice", "node B is down");
    await terminal.shows(/\* node B is down\n> get ap$/);
    terminal.type("ple\r");
    await terminal.shows(/apple -> 123/);
    terminal.type(CTRL_D);
    await terminal.status;
  });

  test("runs pasted lines one after the other", async () => {
    const terminal = openTerminal(threeNodes());
    terminal.type("get apple\rget pear\rexit\r");
    await terminal.status;
    expect(terminal.screen()).toMatch(/apple -> 123\n> get pear\nKey not found: pear\n> exit\n/);
  });

  test("loses no line of a long paste", async () => {
    const terminal = openTerminal(threeNodes());
    terminal.type(`get pear\r${"#\r".repeat(10_100)}get apple\r${CTRL_D}`);
    await terminal.status;
    expect(terminal.screen().slice(-100)).toContain("apple -> 123");
  });

  test("completes commands and node ids with Tab", async () => {
    const terminal = openTerminal(threeNodes());
    await terminal.shows(/> $/);
    terminal.type("removen");
    terminal.type("\t");
    await terminal.shows(/removenode $/);
    terminal.type(CTRL_C);
    terminal.type("status ");
    terminal.type("\t");
    terminal.type("\t");
    await terminal.shows(/A +B +C/);
    terminal.type(CTRL_D);
    terminal.type(`${CTRL_C}${CTRL_D}`);
    await terminal.status;
  });

  test("atomic has its own prompt and Tab, and asks before it leaves out a wrong line", async () => {
    const cluster = threeNodes();
    cluster.override = (message) =>
      message.op === "atomic" ? Promise.resolve({ id: 1, status: "ok", version: "3.7" }) : undefined;
    const terminal = openTerminal(cluster);
    terminal.type("atomic\r");
    await terminal.shows(/\natomic> $/);
    terminal.type("ch");
    terminal.type("\t");
    await terminal.shows(/check $/);
    terminal.type("pear ");
    terminal.type("\t");
    await terminal.shows(/pear absent $/);
    terminal.type("\r");
    await terminal.shows(/\natomic \(1 line\)> $/);
    terminal.type("put pear\rput pear 1\rcommit\r");
    await terminal.shows(
      /Error: <value> is missing; [^]*\natomic \(2 lines\)> commit\n.*Commit the others\? \[y\/N\] $/,
    );
    terminal.type("y\r");
    await terminal.shows(/Made 1 change \(version 3\.7\)\n> $/);
    expect(cluster.received.at(-1)).toEqual({
      op: "atomic",
      operation: expect.any(String) as string,
      checks: [{ key: "pear", version: null }],
      changes: [{ op: "put", key: "pear", value: "1" }],
    });
    terminal.type("atomic\r");
    await terminal.shows(/atomic> $/);
    terminal.type(CTRL_D);
    await terminal.shows(/`commit` is missing at the end, so nothing was sent\n/);
    await terminal.status;
  });

  test("completes keys with Tab, and shows the arguments that are still to come", async () => {
    const terminal = openTerminal(threeNodes(), { color: true });
    await terminal.shows(/> $/);
    terminal.type("get");
    await terminal.shows(/get <key> \[one\|quorum\|all\]/);
    terminal.type(" ap");
    await terminal.shows(/ap \[one\|quorum\|all\]/);
    terminal.type("\t");
    await terminal.shows(/ple $/);
    terminal.type("\rexit\r");
    await terminal.shows(/apple -> 123/);
    await terminal.status;
  });

  test("completes file names with Tab, and knows ~", async () => {
    const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-home-"));
    onTestFinished(() => fs.rmSync(folder, { recursive: true }));
    onTestFinished(() => void vi.unstubAllEnvs());
    vi.stubEnv("HOME", folder);
    fs.writeFileSync(path.join(folder, "backup.ndjson"), '{"key":"pear","value":"1"}\n');
    const terminal = openTerminal(threeNodes());
    await terminal.shows(/> $/);
    terminal.type("import ~/ba");
    terminal.type("\t");
    await terminal.shows(/~\/backup\.ndjson $/);
    terminal.type("\rexit\r");
    await terminal.shows(/Imported 1 key/);
    await terminal.status;
  });

  test("does not resend a write after Ctrl-C, so that it cannot overwrite a later one", async () => {
    const cluster = threeNodes();
    let lose: ((error: KvError) => void) | undefined;
    cluster.override = () => (lose ? undefined : new Promise((_resolve, reject) => (lose = reject)));
    const terminal = openTerminal(cluster);
    terminal.type("put apple first\r");
    await soon(() => expect(lose).toBeDefined());
    terminal.type(CTRL_C);
    await terminal.shows(/Outcome unknown/);
    lose?.(new KvError("NOT_LEADER", "a standby")); // it would be resent without a pause
    terminal.type("get apple\r");
    await terminal.shows(/apple -> 123/);
    terminal.type("exit\r");
    await terminal.status;
    expect(cluster.received.map(({ op }) => op)).toEqual(["put", "get"]);
  });

  test("reports a lost connection and reconnects, and commands fail in the meantime", async () => {
    const cluster = threeNodes();
    const sessions: { abandon(reason: string): void }[] = [];
    let reachable = true;
    const terminal = openTerminal(cluster, {
      connect: (address) => {
        if (!reachable) return Promise.reject(new Error("connection refused"));
        const session = cluster.session(address);
        sessions.push(session);
        return Promise.resolve(session);
      },
    });
    await terminal.shows(/> $/);
    reachable = false;
    sessions[0]?.abandon("reset");
    await terminal.shows(/Lost the connection to the coordinator \(reset\)/);
    terminal.type("get apple\r");
    await terminal.shows(/Error: connection refused/);
    reachable = true;
    await terminal.shows(/Connected again/);
    terminal.type("get apple\rexit\r");
    await terminal.shows(/apple -> 123/);
    await terminal.status;
  });
});

describe("Ctrl-C during a command", () => {
  const QUESTION = /Cancel operation 1\? Slots that have already moved stay there\. \[y\/N\] $/;

  test("after the answer no, the operation continues", async () => {
    const cluster = threeNodes();
    const step = stepwise(cluster, 2);
    const terminal = openTerminal(cluster);
    terminal.type("addnode D 5004\r");
    await terminal.shows(/Node added: D \(127\.0\.0\.1:5004\)\nRebalancing after adding node D\.\.\.\n/);
    terminal.type(CTRL_C);
    await terminal.shows(QUESTION);
    terminal.type("n\r");
    step();
    await soon(() => expect(cluster.received.at(-1)?.op).toBe("addnode"));
    await soon(() => {
      step();
      expect(terminal.screen()).toMatch(/Moved 4096 slots and 1 key in 2\.0 s/);
    });
    terminal.type("exit\r");
    await terminal.status;
    expect(cluster.received.map(({ op }) => op)).not.toContain("cancel");
  });

  test("after the answer yes, the operation is cancelled, and the shell waits for its end", async () => {
    const cluster = threeNodes();
    const step = stepwise(cluster, 3);
    const terminal = openTerminal(cluster);
    terminal.type("removenode C\r");
    await terminal.shows(/Rebalancing before removing node C/);
    terminal.type(CTRL_C);
    await terminal.shows(QUESTION);
    terminal.type("Y\r");
    await soon(() => expect(cluster.received.at(-1)).toEqual({ op: "cancel", operation: "1" }));
    await soon(() => {
      step();
      expect(terminal.screen()).toMatch(/\nremovenode was cancelled; slots already moved stay moved\n/);
    });
    terminal.type("exit\r");
    expect(await terminal.status).toBe(0);
    expect(cluster.nodes.map(({ id }) => id)).toContain("C");
  });

  test("after a second Ctrl-C, the operation continues in the background", async () => {
    const cluster = threeNodes();
    const step = stepwise(cluster, 3);
    const terminal = openTerminal(cluster);
    terminal.type("setreplica 2\r");
    await terminal.shows(/Replica set to 2/);
    terminal.type(CTRL_C);
    await terminal.shows(QUESTION);
    terminal.type(CTRL_C);
    await terminal.shows(/Operation 1 continues in the background\. See `ops`, or stop it: `cancel 1`\n> $/);
    await soon(() => {
      step();
      expect(terminal.screen()).toMatch(/\* Operation 1 \(setreplica\): done\./);
    });
    terminal.type("exit\r");
    await terminal.status;
  });

  test("a short command ends at once, and the outcome of a write is unknown", async () => {
    const cluster = threeNodes();
    cluster.override = (message) => (message.op === "put" ? new Promise(() => undefined) : undefined);
    const terminal = openTerminal(cluster);
    terminal.type("put apple 1\r");
    await soon(() => expect(cluster.received.at(-1)?.op).toBe("put"));
    terminal.type(CTRL_C);
    await terminal.shows(/Outcome unknown: stopped waiting for the answer\. Check with `get apple`\.\n> $/);
    cluster.override = () => new Promise(() => undefined);
    terminal.type("# a comment\rget apple\r");
    await soon(() => expect(cluster.received.at(-1)?.op).toBe("get"));
    terminal.type(CTRL_C);
    await terminal.shows(/get apple\nStopped\.\n> $/);
    expect(terminal.screen()).not.toContain("unknown command");
    terminal.type("exit\r");
    await terminal.status;
  });
});

test("an import shows its progress in one line, and can be run again after Ctrl-C", async () => {
  const cluster = threeNodes();
  // The first 64 answers take longer than the pause between two reports, and the others never come.
  cluster.override = () =>
    new Promise((resolve) => void (cluster.received.length <= 64 && setTimeout(() => resolve({}), 250)));
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-import-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  const file = path.join(folder, "many.ndjson");
  fs.writeFileSync(file, Array.from({ length: 200 }, (_, at) => `{"key":"k${at}","value":""}\n`).join(""));
  const terminal = openTerminal(cluster);
  terminal.type(`import ${file}\r`);
  await terminal.shows(/\.ndjson\n[^\n]*import: 64 of 200 keys$/); // each report clears the one before
  terminal.type(CTRL_C);
  await terminal.shows(
    /Outcome unknown: stopped waiting for the answer\. It has stored at least 64 keys\.\nYou can run it again\.\n> $/,
  );
  terminal.type("exit\r");
  await terminal.status;
});

test("the history is kept in a file that only its owner can read, without lines that begin with a blank", async () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-history-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  const historyFile = path.join(folder, "nested", "history");
  const first = openTerminal(threeNodes(), { historyFile });
  first.type("get apple\r secret\rexit\r");
  await first.status;
  expect(fs.readFileSync(historyFile, "utf8")).toBe("get apple\nexit\n");
  expect(fs.statSync(historyFile).mode & 0o777).toBe(0o600);
  const second = openTerminal(threeNodes(), { historyFile });
  await second.shows(/> $/);
  second.type("\u001b[A");
  second.type("\u001b[A");
  await second.shows(/get apple$/);
  second.type("\r");
  await second.shows(/apple -> 123/);
  second.type(CTRL_D);
  await second.status;
});
