// REST at a standby while leaders die or stall. With real processes.
import { afterEach, expect, test } from "vitest";
import { soon, until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { IMPATIENT } from "../../support/patient.ts";
import { closeClusters, ClusterProcess } from "../../support/processes/cluster-process.ts";

const WRITERS = 16;
const KILLS = 3;

afterEach(() => closeClusters());

/** Makes the first coordinator, which has the HTTP port, a standby. @returns the leader */
async function otherLeader(cluster: ClusterProcess): Promise<string> {
  return await until("another leader", async () => {
    await cluster.standbys(2);
    const leader = await cluster.leader();
    if (leader !== "first") return leader;
    await cluster.killCoordinator("first");
    await cluster.leader();
    await cluster.startCoordinator("first");
    return undefined;
  });
}

test("C8: through three kills of the leader, no write fails, and every counter is exact", async () => {
  const http = await freePort();
  const cluster = await ClusterProcess.start({ coordinators: 3, http });
  const ask = async (method: string, target: string) => {
    const answer = await fetch(`http://127.0.0.1:${http}${target}?timeoutMs=60000`, { method });
    return { ...((await answer.json()) as { readonly value?: string }), status: answer.status };
  };
  const counts = Array.from({ length: WRITERS }, () => 0);
  const unexpected: object[] = [];
  const allProceed = async (): Promise<void> => {
    const before = [...counts];
    await soon(() => expect(counts.filter((count, writer) => count < (before[writer] ?? 0) + 3)).toEqual([]));
  };
  for (let kill = 0; kill < KILLS; kill++) {
    const leader = await otherLeader(cluster);
    const done = new AbortController();
    const writers = counts.map(async (_, writer) => {
      while (!done.signal.aborted) {
        const answer = await ask("POST", `/keys/counter:${writer}/increment`);
        if (answer.status === 200) counts[writer] = (counts[writer] ?? 0) + 1;
        else unexpected.push(answer);
      }
    });
    await allProceed();
    await cluster.killCoordinator(leader);
    await allProceed();
    done.abort();
    await Promise.all(writers);
    await cluster.startCoordinator(leader);
  }
  expect(unexpected).toEqual([]);
  const stored = await Promise.all(counts.map((_, writer) => ask("GET", `/keys/counter:${writer}`)));
  expect(stored.map(({ value }) => Number(value))).toEqual(counts);
});

test("a write and a watch leave a stalled leader", async () => {
  const http = await freePort();
  const cluster = await ClusterProcess.start({ nodes: 1, coordinators: 3, http, ...IMPATIENT });
  const leader = await otherLeader(cluster);
  const ask = (method: string, target: string) => fetch(`http://127.0.0.1:${http}${target}`, { method });
  const increment = async () => await (await ask("POST", "/keys/counter/increment?timeoutMs=60000")).json();
  await soon(async () => expect(await increment()).toMatchObject({ value: "1" }));
  const events = await ask("GET", "/watch");
  cluster.coordinatorOf(leader).child.kill("SIGSTOP");
  expect(await increment()).toMatchObject({ value: "2" });
  expect(await events.text()).toContain("retry: 500");
});
