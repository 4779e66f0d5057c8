// Clients of 0.9.0 know no turns (T17). They and those of the previous release work beside today's.
import { afterEach, expect, test } from "vitest";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { PATIENT } from "../../support/patient.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, clientOf, hasReleases, PREVIOUS_RELEASE, RELEASES } from "../../support/processes/release.ts";

const CALLERS = 8;
const CALLS = 3;

afterEach(() => closeEverything());

async function takeNumbers(kv: KvClient): Promise<number[]> {
  const numbers: number[] = [];
  while (numbers.length < CALLS) {
    const number = await kv.transaction(async (tx) => {
      const next = Number((await tx.get("counter"))?.text() ?? 0) + 1;
      tx.put("counter", `${next}`);
      return next;
    });
    numbers.push(number);
  }
  return numbers;
}

test.skipIf(!hasReleases()).for(["this", "the previous"])(
  "clients of three releases share a busy counter at a leader of %s release",
  async (release) => {
    const old = buildRelease(PREVIOUS_RELEASE);
    const cluster = await ClusterProcess.start({ build: release === "this" ? undefined : old, nodes: 1 });
    await using ours = await connect(cluster.address, PATIENT);
    await using theirs = await (await clientOf(old)).connect(cluster.address, PATIENT);
    await using withoutTurns = await (await clientOf(buildRelease(RELEASES.tenth))).connect(cluster.address, PATIENT);
    const callers = [ours, theirs, withoutTurns].flatMap((kv) =>
      Array.from({ length: CALLERS }, () => takeNumbers(kv)),
    );
    const numbers = (await Promise.all(callers)).flat().sort((one, other) => one - other);
    expect(numbers).toEqual(Array.from({ length: callers.length * CALLS }, (_, at) => at + 1));
  },
);
