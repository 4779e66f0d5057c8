// `nodes` and `status` during a rolling upgrade, with a leader of either release.
import { afterEach, expect, test } from "vitest";
import { ownVersion } from "../../../shared/process/command-line.ts";
import { soon } from "../../support/polling.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

const OLD = "0.11.0";
const NEW = ownVersion();

afterEach(() => closeEverything());

test.skipIf(!hasReleases())("each member's version is shown while they differ, and always in JSON", async () => {
  const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), coordinators: 2 });
  const [first, second] = cluster.addresses;
  const run = async (...words: string[]): Promise<string> =>
    (await startProgram("runtime", [...words, "--connect", `${first},${second}`], cluster.folder).ended).stdout;
  const expectVersions = (coordinators: string[], nodes: (string | null)[], lines: string[]): Promise<unknown> =>
    soon(async () => {
      for (const command of ["status", "nodes"]) {
        expect(JSON.parse(await run(command, "--json"))).toMatchObject({
          coordinatorVersions: coordinators.map((version) => ({ version })),
          nodes: nodes.map((version) => ({ version })),
        });
        const shown = /^Versions {2}(.*(?:\n {10}.*)*)/m.exec(await run(command));
        expect(shown?.[1]?.split(/\n +/) ?? []).toEqual(lines);
      }
    });
  cluster.build = undefined; // ours

  await cluster.kill("A", "SIGTERM");
  await expectVersions([OLD, OLD], [null, OLD, OLD], []);

  await cluster.startNode("A");
  await cluster.killCoordinator("second", "SIGTERM");
  await cluster.startCoordinator("second");
  await expectVersions([OLD, NEW], [NEW, OLD, OLD], [`${OLD}: leader ${first}, B, C`, `${NEW}: standby ${second}, A`]);
  expect(await run("status", "A")).toContain(`Version     ${NEW}\n`);

  await run("stepdown");
  await run("status", "--wait");
  await cluster.kill("B", "SIGTERM");
  await expectVersions(
    [NEW, OLD],
    [NEW, null, OLD],
    [`${OLD}: standby ${first}, C`, `${NEW}: leader ${second}, A`, "unknown: B"],
  );

  await cluster.startNode("B");
  await cluster.killCoordinator("first", "SIGTERM");
  await cluster.startCoordinator("first");
  await cluster.kill("C", "SIGTERM");
  await cluster.startNode("C");
  await expectVersions([NEW, NEW], [NEW, NEW, NEW], []);
  expect(await run("status", "A")).not.toContain("Version");
});
