// Follows the operators' pages: it takes their commands from the page, and does what the text
// between them says. Each cluster is started by hand, so that the test can kill its processes.
//
// All processes are of today's version. ../cluster/releases/upgrade.test.ts mixes versions.
import fs from "node:fs";
import path from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { open } from "../../coordinator/embedded/embedded.ts";
import type { StatusAnswer } from "../../shared/protocol/answers/status.ts";
import { Authority } from "../support/certificates.ts";
import { longTest } from "../support/long.ts";
import { PATIENT } from "../support/patient.ts";
import { soon, until } from "../support/polling.ts";
import { closeEtcd, EtcdProcess, hasEtcd } from "../support/processes/etcd-process.ts";
import { examplesOf, type Running, Terminal } from "./terminal.ts";

/** Starts a node or a coordinator, and waits until it listens. */
async function startServer(terminal: Terminal, command = "false"): Promise<Running> {
  const server = terminal.start(command);
  await until(command, () => server.printed().includes("listening"));
  return server;
}

/** In the order of the page. */
const FAILURE_COMMANDS = [
  "replace",
  "recover",
  "giveUpB",
  "giveUpC",
  "keptNode",
  "keptCoordinator",
  "acceptOldData",
  "verify",
  "verifyFolder",
  "salvage",
  "compact",
  "patient",
];

function failureCommands(terminal: Terminal): Readonly<Record<string, string | undefined>> {
  const commands = terminal.commandsOf("docs/failures.md", FAILURE_COMMANDS.length);
  return Object.fromEntries(FAILURE_COMMANDS.map((name, index) => [name, commands[index]]));
}

// Each test continues with the cluster that the one before has left.
describe("one cluster", () => {
  let terminal: Terminal;
  const servers = new Map<string, Running>();
  const start = async (name: string, command?: string): Promise<void> =>
    void servers.set(name, await startServer(terminal, command));
  const stop = async (name: string, signal?: NodeJS.Signals): Promise<void> => await servers.get(name)?.stop(signal);
  const startLeader = (): Promise<void> =>
    start("leader", terminal.withOwnPorts("holdfast serve --port 7401 --http 8001"));
  const status = async (): Promise<StatusAnswer> =>
    JSON.parse(await terminal.shell("holdfast status --json")) as StatusAnswer;
  const expectApple = async (): Promise<void> => expect(await terminal.shell("holdfast get apple")).toContain("123");

  /** Waits until these are the nodes, each is a voter, and all copies are in place. */
  async function expectNodes(...ids: string[]): Promise<void> {
    await soon(async () => {
      const { nodes, voters, operations, underReplicatedSlots } = await status();
      expect(nodes.map(({ id, state }) => `${id} ${state}`).toSorted()).toEqual(ids.map((id) => `${id} up`));
      expect(voters.map(({ id }) => id).toSorted()).toEqual(ids);
      expect(operations.filter(({ phase }) => phase !== "done")).toEqual([]);
      if (ids.length > 1) expect(underReplicatedSlots).toBe(0);
    });
  }

  beforeAll(async () => void (terminal = await Terminal.open()));
  afterAll(() => terminal[Symbol.asyncDispose]());

  test("operations.md: three nodes join, each in its zone", async () => {
    const [a, b, c] = terminal.commandsOf("docs/operations.md#zones", 3);
    await startLeader();
    await start("A", a);
    await expectNodes("A");
    await Promise.all([start("B", b), start("C", c)]);
    await expectNodes("A", "B", "C");
    const zones = (await status()).nodes.map(({ id, zone }) => `${id} ${zone}`);
    expect(zones.toSorted()).toEqual(["A eu-1a", "B eu-1b", "C eu-1c"]);
    await terminal.shell("holdfast put apple 123");
  });

  test("upgrades.md: the leader hands over, a node starts empty, and the keys go through an export", async () => {
    const [nodes, wait, stepdown, emptyNode, save, load] = terminal.commandsOf("docs/upgrades.md", 6);
    expect(await terminal.shell(nodes)).toMatch(/^A .*\bup\b/m);
    const standby = "holdfast serve --join 127.0.0.1:7401 --cluster-file standby/cluster.json";
    await start("standby", terminal.withOwnPorts(standby));
    await terminal.shell(wait);
    expect((await status()).standbys).toEqual([terminal.withOwnPorts("127.0.0.1:7402")]);
    await terminal.shell(stepdown);
    await expect.poll(async () => JSON.stringify((await status()).standbys)).toContain(terminal.withOwnPorts(":7401"));
    await stop("standby"); // it leads now, and hands back

    await stop("C");
    await start("C", `${emptyNode} --zone eu-1c`);
    await expect.poll(() => terminal.shell("holdfast get apple all")).toContain("123");
    await expectNodes("A", "B", "C");

    await terminal.shell(`${save}\nholdfast del apple\n${load}`);
    await expectApple();
  });

  longTest("CHANGELOG.md: the keys move to another cluster, and collections are converted", async () => {
    const [save = "", load = "", list, convert] = terminal.commandsOf("CHANGELOG.md", 4);
    await terminal.shell(`${save}\nholdfast del apple\n${load}`.replaceAll(/(?:old|new)-host/g, "127.0.0.1"));
    await expectApple();

    const base64 = btoa(`\u0001list ${JSON.stringify(["x".repeat(9_000)])}`);
    const entries = ["queues:default", "~db1:views"].map((key) => ({ key, value: { base64 } }));
    fs.writeFileSync(path.join(terminal.folder, "damaged.json"), JSON.stringify(entries));
    await terminal.shell("holdfast import damaged.json");
    expect((await terminal.shell(list)).match(/^list /gm)).toHaveLength(2);
    await terminal.shell(convert);
    expect(await terminal.shell(list)).not.toMatch(/^list /m);
  });

  test("failures.md: an empty node replaces a dead one", async () => {
    const { replace, verify } = failureCommands(terminal);
    await stop("B", "SIGKILL");
    await start("B", `${replace} --zone eu-1b`);
    await expect.poll(() => terminal.shell("holdfast get apple all")).toContain("123");
    await expectNodes("A", "B", "C");
    expect(await terminal.shell(verify)).toContain("intact");
  });

  test("failures.md: the last node recovers, and gives up the lost copies", async () => {
    const { recover, giveUpB, giveUpC } = failureCommands(terminal);
    const { cluster } = await status();
    await stop("leader");
    await Promise.all([stop("B", "SIGKILL"), stop("C", "SIGKILL")]);
    await soon(() => terminal.shell(`printf 'gone\\n${cluster}\\n' | ${recover}`));
    await startLeader();
    // It listens before it has won. `recover` says to check who leads.
    await soon(async () => expect((await status()).voters).toHaveLength(1));
    await Promise.all([terminal.shell(giveUpB), terminal.shell(giveUpC)]);
    await expectNodes("A");
    await expectApple();
  });

  test("failures.md: the cluster goes back to an old copy", async () => {
    const { acceptOldData } = failureCommands(terminal);
    const directory = terminal.withOwnPorts("data/node-5001");
    await stop("A");
    await terminal.shell(`cp -a ${directory} snapshot`);
    await start("A", terminal.withOwnPorts("holdfast-node 5001"));
    await terminal.shell("holdfast put apple 456");
    await stop("A");
    await terminal.shell(`rm -r ${directory}; mv snapshot ${directory}`);
    await start("A", acceptOldData);
    await soon(expectApple);
  });

  test("failures.md: the files of a node that was given up can be read", async () => {
    await stop("leader");
    await stop("A");
    await using elsewhere = await Terminal.open();
    const { keptNode, keptCoordinator, recover } = failureCommands(elsewhere);
    const filesOfB = path.join(terminal.folder, terminal.withOwnPorts("data/node-5005"));
    await elsewhere.shell(`cp -a "${filesOfB}" kept`);
    await startServer(elsewhere, keptNode);
    await startServer(elsewhere, keptCoordinator);
    await soon(() => elsewhere.shell(elsewhere.withOwnPorts(`${recover} --yes --yes --join 127.0.0.1:5002`)));
    await soon(async () => expect(await elsewhere.shell("holdfast status")).toContain("removenode A --force"));
    await Promise.all(["A", "C"].map((id) => elsewhere.shell(`holdfast removenode ${id} --force`)));
    expect(await elsewhere.shell("holdfast get apple")).toContain("123");
  });
});

test("operations.md: a coordinator with a shell adds a node that was started by hand", async () => {
  await using terminal = await Terminal.open();
  const [node, coordinator] = terminal.commandsOf("docs/operations.md#start-processes-by-hand", 2);
  const session = terminal.withOwnPorts(examplesOf("docs/operations.md#start-processes-by-hand").at(-1)?.text ?? "");
  const [, typed = "", ...answers] = session.split("\n");
  await startServer(terminal, node);
  const ports = terminal.withOwnPorts("--port 7401 --http 8001");
  expect(await terminal.shell(`echo ${typed.slice("> ".length)} | ${coordinator} ${ports}`)).toBe(answers.join("\n"));
});

test("failures.md: a coordinator starts with a longer election timeout", async () => {
  await using terminal = await Terminal.open();
  const server = await startServer(terminal, failureCommands(terminal)["patient"]);
  expect(server.printed()).toContain("role=new");
});

test("failures.md: a closed store is verified, salvaged and compacted", async () => {
  await using terminal = await Terminal.open();
  const { verifyFolder, salvage, compact } = failureCommands(terminal);
  const directory = path.join(terminal.folder, "data");
  {
    await using kv = await open(directory, PATIENT);
    await kv.put("apple", "123");
  }
  expect(await terminal.shell(verifyFolder)).toContain("intact");
  const log = path.join(directory, "up/A/log-0000000001");
  fs.writeFileSync(log, "not the first batch", { flag: "r+" });
  expect(await terminal.shell(salvage)).toContain("records of the log");
  await terminal.shell(`${salvage}\n${compact}`);
  await using kv = await open(directory, PATIENT);
  expect((await kv.get("apple"))?.text()).toBe("123");
});

describe.skipIf(!hasEtcd)("operations.md, with etcd", () => {
  afterEach(() => closeEtcd());

  /** @param options What the node and the commands need to reach the coordinator. */
  async function expectCluster(terminal: Terminal, etcd: EtcdProcess, serve = "", options = ""): Promise<void> {
    await startServer(terminal, serve.replace(/db1\.example[^/]+/, etcd.endpoints.join()));
    await startServer(terminal, terminal.withOwnPorts(`holdfast-node 5001 --join 127.0.0.1:7402 ${options}`));
    await soon(() => terminal.shell(`holdfast put apple 123 ${options}`));
    expect(await terminal.shell(`holdfast status ${options}`)).toMatch(/etcd.*\/orders/);
  }

  test("a coordinator keeps the cluster state in etcd", async () => {
    await using terminal = await Terminal.open();
    const [plain] = terminal.commandsOf("docs/operations.md#the-cluster-state-in-etcd", 1);
    await expectCluster(terminal, await EtcdProcess.start(1), plain);
  });

  test("also with TLS and a user", async () => {
    await using terminal = await Terminal.open();
    using authority = new Authority();
    const [secure = ""] = terminal.commandsOf("docs/reference/operations.md#etcd", 1);
    const etcd = await EtcdProcess.start(1, authority.issue());
    await etcd.addUser({ name: "holdfast", password: "secret" }, "orders");
    const { ca, cert, key } = authority.issue(undefined, "/O=holdfast"); // without a common name
    await terminal.shell(`cp ${ca} ca.pem; cp ${cert} me.pem; cp ${key} me.key; echo secret > password`);
    await expectCluster(terminal, etcd, secure, secure.slice(secure.indexOf("--tls-ca")));
  });
});
