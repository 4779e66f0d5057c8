// Disasters in a cluster of `up`, and an operator who pastes what `status` prints.
import { describe, expect, test } from "vitest";
import { useProjects } from "../up/commands.ts";
import { HAS_PRIVATE_NETWORKS } from "../up/private-network.ts";
import { followStatus } from "./operator.ts";
import { Terminal } from "./terminal.ts";

useProjects();

const UP = "./runtime up --detach";

/** Three nodes, each of which has every key with the value `paid`. They are stopped. */
async function stoppedCluster(): Promise<{ terminal: Terminal; cluster: string }> {
  const terminal = await Terminal.open();
  await terminal.must(UP);
  await terminal.write("paid");
  const { cluster = "" } = await terminal.status();
  await terminal.must("./runtime repair; ./runtime down");
  return { terminal, cluster };
}

async function expectAllBack(terminal: Terminal, value = "paid"): Promise<void> {
  expect(await terminal.keysWithout(value)).toEqual([]);
  expect((await terminal.status()).slotsByLiveCopies).toEqual([0, 0, 0, 4096]);
}

describe.runIf(HAS_PRIVATE_NETWORKS)("under `up`", () => {
  test("two of three disks are lost", async () => {
    const { terminal, cluster } = await stoppedCluster();
    await terminal.must("rm -r data/up/B data/up/C");
    await terminal.type(UP);

    expect(await followStatus(terminal, { cluster, lost: ["B", "C"] })).toEqual(["recover", "give up", "add"]);
    await expectAllBack(terminal);
  });

  test("`recover` ends when there is a leader, so that `status` does not advise it again", async () => {
    const { terminal } = await stoppedCluster();
    await terminal.must("rm -r data/up/B data/up/C");
    await terminal.type(UP);
    expect((await terminal.type(UP)).text).toContain("recover --unsafe");
    const asked = await terminal.type("./runtime recover --unsafe --json 2>terminal/asked");
    expect(asked).toEqual({ status: 1, text: "" });
    expect(await terminal.must("cat terminal/asked")).toMatch(/This may lose[^]*Type "gone"/);

    const said = await terminal.must("./runtime recover --unsafe --yes --yes");
    expect(await terminal.status()).toMatchObject({ status: "ok" });
    expect(said.split("\n").filter(({ length }) => length > 80)).toEqual([]);
  });

  test("`up --detach` fails while there is no majority, and its JSON has the problems", async () => {
    const { terminal } = await stoppedCluster();
    const upAsJson = async (): Promise<object> => {
      const { text, status } = await terminal.type(`${UP} --json 2>/dev/null`);
      return { ...(JSON.parse(text) as object), exit: status };
    };
    const including = (kind: string): unknown => expect.arrayContaining([expect.objectContaining({ kind })]);
    const failed = { exit: 3, status: "error", nodes: [{ id: "A" }], problems: including("no majority") };
    await terminal.must("mv data/up/B data/up/C terminal");
    expect(await upAsJson()).toMatchObject({ ...failed, code: "NO_LEADER", started: true });
    expect(await terminal.type(UP)).toMatchObject({
      status: 3,
      text: expect.stringContaining("does not serve") as string,
    });

    await terminal.must("mv terminal/B data/up");
    expect(await upAsJson()).toMatchObject({ exit: 0, status: "ok", problems: including("node missing") });
  });

  test("the coordinators' files are lost", async () => {
    const { terminal, cluster } = await stoppedCluster();
    await terminal.must("rm -r data/up/cluster.json*");
    expect((await terminal.type("./runtime status")).text).toMatch(/; start a cluster with \S+ up/);
    await terminal.must(UP);

    expect(await followStatus(terminal, { cluster, lost: ["coordinator"] })).toEqual([]);
    await expectAllBack(terminal);
  });

  test("one directory is absent", async () => {
    const { terminal, cluster } = await stoppedCluster();
    await terminal.must("rm -r data/up/B");
    await terminal.type(UP);
    expect(await terminal.must(UP)).toContain("put back data/up/B");

    expect(await followStatus(terminal, { cluster, lost: ["B"] })).toEqual(["join"]);
    await expectAllBack(terminal);
  });

  test("one directory belongs to another cluster", async () => {
    const { terminal, cluster } = await stoppedCluster();
    await terminal.must(`mkdir other; cd other; .${UP} --nodes 1 --no-http; ../runtime put theirs 1; ../runtime down`);
    await terminal.must("rm -r data/up/A; cp -r other/data/up/A data/up/A");
    await terminal.type(UP);

    expect(await followStatus(terminal, { cluster, lost: ["A"] })).toEqual(["join"]);
    await expectAllBack(terminal);
    await terminal.must("grep -rq theirs data/up-A-*");
  });

  test("two directories are old copies", async () => {
    const { terminal, cluster } = await stoppedCluster();
    await terminal.must(`mkdir terminal/old; cp -r data/up/B data/up/C terminal/old; ${UP}`);
    await terminal.write("shipped");
    await terminal.must("./runtime repair; ./runtime down; rm -r data/up/B data/up/C; mv terminal/old/* data/up");
    await terminal.type(UP);

    expect(await followStatus(terminal, { cluster, lost: ["B", "C"] })).toEqual(["accept old data"]);
    await terminal.must("./runtime repair");
    await expectAllBack(terminal, "shipped");
  });
});
