// Clients of the previous release and of today take turns with each other (T17).
import { afterEach, expect, test } from "vitest";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { PATIENT } from "../../support/patient.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, clientOf, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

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
  "clients of both releases share a busy counter at a leader of %s release",
  async (release) => {
    const old = buildRelease(PREVIOUS_RELEASE);
    const cluster = await ClusterProcess.start({ build: release === "this" ? undefined : old, nodes: 1 });
    await using ours = await connect(cluster.address, PATIENT);
    await using theirs = await (await clientOf(old)).connect(cluster.address, PATIENT);
    const callers = [ours, theirs].flatMap((kv) => Array.from({ length: CALLERS }, () => takeNumbers(kv)));
    const numbers = (await Promise.all(callers)).flat().sort((one, other) => one - other);
    expect(numbers).toEqual(Array.from({ length: callers.length * CALLS }, (_, at) => at + 1));
  },
);
