// Disasters in a cluster that a person has started, and an operator who pastes what `status` prints.
import path from "node:path";
import { describe, expect, test } from "vitest";
import { lockDataDirectory } from "../../../shared/process/data-lock.ts";
import { shellWord } from "../../../shared/text.ts";
import { soon } from "../../support/polling.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { fillDisk, withSmallDisk } from "../../support/processes/small-disk.ts";
import { processWith, useProjects } from "../up/commands.ts";
import { HAS_PRIVATE_NETWORKS } from "../up/private-network.ts";
import { followStatus } from "./operator.ts";
import { Terminal } from "./terminal.ts";

useProjects();

const IDS = ["A", "B", "C", "D"];
const SERVE = "./runtime serve --no-http";

/** As in the README: A has port 5001 and data/node-5001. Every key has the value `paid`. */
async function startByHand(nodes: number, copies: number): Promise<{ terminal: Terminal; cluster: string }> {
  const terminal = await Terminal.open();
  const ports = IDS.slice(0, nodes).map((_id, index) => 5001 + index);
  await terminal.start(SERVE, ...ports.map((port) => `./node_server ${port}`));
  const [first, ...others] = ports.map((port, index) => `addnode ${IDS[index]} ${port}`);
  await terminal.must("./runtime shell", [first, `setreplica ${copies}`, ...others, ""].join("\n"));
  await terminal.write("paid");
  return { terminal, cluster: (await terminal.status()).cluster ?? "" };
}

describe.runIf(HAS_PRIVATE_NETWORKS)("by hand", () => {
  test("two of three disks are lost, and their nodes run blank", async () => {
    const { terminal, cluster } = await startByHand(3, 3);
    await terminal.must("./runtime repair"); // or A could lack the last write
    await terminal.kill("5002", "5003");
    await terminal.must("rm -r data/node-5002 data/node-5003");
    await terminal.start("./node_server 5002", "./node_server 5003");
    const removal = await terminal.type("./runtime removenode B");
    expect(removal.text).toContain("recover --unsafe");
    expect(removal.status).toBeGreaterThan(0);

    expect(await followStatus(terminal, { cluster, lost: ["B", "C"] })).toEqual(["recover", "give up", "add"]);
    expect(await terminal.keysWithout("paid")).toEqual([]);
    expect((await terminal.status()).slotsByLiveCopies).toEqual([0, 0, 0, 4096]);
  });

  test("all voters are lost, and only a standby remembers the cluster state", async () => {
    const { terminal, cluster } = await startByHand(4, 3);
    await terminal.must("./runtime repair");
    await terminal.start("./runtime serve --port 7402 --http 8002");
    await terminal.must("./runtime status --wait");
    await terminal.kill("--no-http", "5001", "5002", "5003", "5004");
    await terminal.must("rm -r data/node-5001 data/node-5002 data/node-5003");
    await terminal.start("./node_server 5004");
    const command = await soon(async () => {
      const { text } = await terminal.type("./runtime status --connect 127.0.0.1:7402");
      return /\S+ recover .*/.exec(text)?.[0] ?? expect.fail(text);
    });
    await terminal.must(`cd /; ${path.resolve(folder, command)}`, `gone\n${cluster}\n`);

    expect(await followStatus(terminal, { cluster, lost: ["A", "B", "C"] })).toEqual(["give up", "add"]);
    // D has about three quarters of the 40 keys.
    expect((await terminal.keysWithout("paid")).length).toBeLessThan(30);
  });

  test("the coordinator's files are lost", async () => {
    const { terminal, cluster } = await startByHand(3, 3);
    await terminal.kill("serve");
    await terminal.must("rm -r data/cluster.json*");

    expect(await followStatus(terminal, { cluster, lost: ["coordinator"] })).toEqual(["start coordinator"]);
    expect(await terminal.keysWithout("paid")).toEqual([]);
  });

  test("the coordinator's files are lost, and all nodes are stopped", async () => {
    const { terminal, cluster } = await startByHand(3, 3);
    await terminal.kill("serve", "5001", "5002", "5003");
    await terminal.must("rm -r data/cluster.json*");

    expect(await followStatus(terminal, { cluster, lost: ["coordinator"] })).toEqual(["start", "start coordinator"]);
    expect(await terminal.keysWithout("paid")).toEqual([]);
  });

  test("the coordinator is suspended, so a new one could not have its port", async () => {
    const { terminal } = await startByHand(3, 3);
    const pid = processWith("serve")!;
    process.kill(pid, "SIGSTOP");
    const { text } = await terminal.type("./runtime status").finally(() => process.kill(pid, "SIGCONT"));
    expect(text).toMatch(/If the coordinator at \S+:7401 is suspended or hangs, stop it\./);
  });

  test("after a power cut, a coordinator without files only knows a node that has no vote", async () => {
    const { terminal, cluster } = await startByHand(4, 3);
    await terminal.kill("serve", "5001", "5002", "5003", "5004");
    await terminal.must("rm -r data/cluster.json*");
    await terminal.start("./node_server 5001", "./node_server 5002", "./node_server 5003", "./node_server 5004");
    await terminal.start(`${SERVE} --join 127.0.0.1:5004`);
    const { text } = await terminal.type("./runtime status");
    expect(text.replaceAll(/\s+/g, " ")).toMatch(/other nodes than the node at \S+:5004, .* one --join for each node/);

    await terminal.kill("serve");
    await terminal.start(`${SERVE} ${[5001, 5002, 5003, 5004].map((port) => `--join 127.0.0.1:${port}`).join(" ")}`);
    expect(await followStatus(terminal, { cluster, lost: [] })).toEqual([]);
    expect(await terminal.keysWithout("paid")).toEqual([]);
  });

  test("the coordinator's files are lost, and a blank one runs at its address", async () => {
    const { terminal, cluster } = await startByHand(3, 3);
    await terminal.kill("serve");
    await terminal.start(`mkdir wrong && cd wrong && .${SERVE}`);
    await terminal.must("rm -r data/cluster.json*");

    expect(await followStatus(terminal, { cluster, lost: ["coordinator"] })).toEqual(["start coordinator"]);
    expect(await terminal.keysWithout("paid")).toEqual([]);
  });

  test("`up` beside stopped nodes says first that its cluster is another one, and how to start theirs", async () => {
    const { terminal, cluster } = await startByHand(3, 3);
    await terminal.kill("serve", "5001", "5002", "5003");
    const said = await terminal.must("./runtime up --detach --no-http");
    expect(said.split("\n")[0]).toMatch(/empty/);
    await terminal.paste(said.match(/(?<=^ {4}).*/gm) ?? []);

    await followStatus(terminal, { cluster, lost: [] });
    expect(await terminal.keysWithout("paid")).toEqual([]);
  });

  test("a node holds its directory, but does not listen yet", async () => {
    const { terminal, cluster } = await startByHand(3, 3);
    await terminal.kill("serve", "5001", "5002", "5003");
    // As a node does while it replays its log.
    const lock = await soon(() => lockDataDirectory(path.join(folder, "data/node-5002")));
    try {
      const { text } = await terminal.type("./runtime status");
      await terminal.start(SERVE);
      const logged = /^\{.*There is no majority.*\}$/m.exec(terminal.scrollback)?.[0];
      for (const said of [text, logged, (await terminal.type("./runtime status")).text]) {
        expect(said).toContain(`is starting, or has moved: process ${process.pid} holds`);
        expect(said?.match(/(?<=node_server )\d+/g)).toEqual(["5001", "5003"]);
      }
      await terminal.start("./node_server 5001", "./node_server 5003");
      await soon(async () => expect(await terminal.must("./runtime status")).toMatch(/Node B is starting[^]*Only if/));
    } finally {
      await lock.release();
    }

    expect(await followStatus(terminal, { cluster, lost: [] })).toEqual(["start"]);
    expect(await terminal.keysWithout("paid")).toEqual([]);
  });

  test("with two copies, the coordinator's files and one node are lost", async () => {
    const { terminal, cluster } = await startByHand(2, 2);
    await terminal.kill("serve", "5002");
    await terminal.must("rm -r data/cluster.json* data/node-5002");
    await terminal.start(SERVE);
    // A log collector shows each record by itself.
    expect(terminal.scrollback).toMatch(/^\{.*There is no majority.* recover --unsafe .*\}$/m);

    expect(await followStatus(terminal, { cluster, lost: ["coordinator", "B"] })).toContain("recover");
    expect(await terminal.keysWithout("paid")).toEqual([]);
    expect((await terminal.status()).slotsByLiveCopies).toEqual([0, 0, 4096]);
  });

  test("with one copy, a node is down", async () => {
    const { terminal, cluster } = await startByHand(4, 1);
    await terminal.kill("5004");
    await soon(async () => expect((await terminal.status()).problems?.[0]?.kind).toBe("keys unavailable"));

    expect(await followStatus(terminal, { cluster, lost: [] })).toEqual(["start"]);
    expect(await terminal.keysWithout("paid")).toEqual([]);
  });

  test("the only disk is full", async () => {
    const terminal = await Terminal.open();
    await terminal.start(SERVE, `${withSmallDisk("data").map(shellWord).join(" ")} ./node_server 5001`);
    await terminal.must("./runtime addnode A 5001; ./runtime setreplica 1");
    await terminal.write("paid");
    const free = fillDisk(processWith("5001"), "data");
    await soon(async () => expect((await terminal.type("./runtime put apple 1")).text).toMatch(/full/));
    expect((await terminal.type("./runtime status")).text).toMatch(/is full, so puts fail\.\n +Free some space/);

    fillDisk(processWith("5001"), "data", 64 * 1024); // the reserve for deletes is gone, too
    await soon(async () => expect(await terminal.must("./runtime status")).toContain("Free some space on that disk."));
    const { text } = await terminal.type("./runtime del order:0");
    expect(text).toMatch(/disk is full/);
    expect(text).not.toMatch(/delet/i);

    free();
    expect(await followStatus(terminal, { cluster: "", lost: [] })).toEqual([]);
    await terminal.must("./runtime put apple 1");
    expect(await terminal.keysWithout("paid")).toEqual([]);
  });

  test("a disk turns up after it was given up, and the operator reads its files", async () => {
    const { terminal, cluster } = await startByHand(2, 1);
    await terminal.kill("5002");
    await terminal.must("mv data/node-5002 terminal/mislaid");
    expect(await followStatus(terminal, { cluster, lost: ["B"] })).toEqual(["give up"]);
    const missing = await terminal.keysWithout("paid");
    expect(missing).not.toEqual([]);

    await terminal.must("mv terminal/mislaid data/node-5002");
    await terminal.start("./node_server 5002 --id B --join 127.0.0.1:7401");
    await soon(() => expect(terminal.scrollback).toContain("joined the cluster"));
    expect(await followStatus(terminal, { cluster, lost: [] })).toEqual([]);
    const aside = "data/node-5002/before-restored-1";
    expect(await terminal.must("./runtime status")).toContain(aside);

    await terminal.must(`cp -a ${aside} kept && rm -r ${aside}`);
    expect(await terminal.must("./runtime status")).not.toContain(aside);

    // "Read kept files" in docs/failures.md.
    await terminal.kill("serve", "5001", "5002");
    await terminal.must("rm -r data");
    await terminal.start("./node_server 5002 --data-dir kept");
    await terminal.start(`${SERVE} --join 127.0.0.1:5002`);
    expect(await followStatus(terminal, { cluster, lost: ["A", "coordinator"] })).toContain("recover");
    const stillMissing = await terminal.keysWithout("paid");
    expect(missing.filter((key) => stillMissing.includes(key))).toEqual([]);
  });
});
