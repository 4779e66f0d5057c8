// Scripted scenarios for reads from the nodes beside transactions (Q3).
import { foundIn } from "../workloads/quorum-readers.ts";
import type { Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { RpcConnection } from "../world/world.ts";
import { A, B, KEY, type ScriptedCluster, type Scripts, step, writes } from "./script.ts";

/** Connects to a node. @returns a function that reads `KEY` there */
export function readerAt(cluster: ScriptedCluster, address: string): () => unknown {
  const { world } = cluster;
  const process = new Process("reader", world.timers);
  process.start();
  const rpc = new RpcConnection(world.network, process, address);
  const ask = (request: Message): Message => {
    const answers: Message[] = [];
    rpc.ask(request, (answer) => answers.push(answer));
    world.runUntil(() => answers.length > 0);
    return answers[0]!;
  };
  ask({ op: "hello", versions: [2, 2] });
  const aboveAllStamps = [1_000, 0];
  return () =>
    foundIn(ask({ op: "reads", reads: [cluster.slotOf(KEY), ...aboveAllStamps, KEY, 0] }))?.value ?? "refused";
}

/**
 * A read begins after a commit. B answers before it has the journal. A never gets the key, and
 * answers after its journal is emptied.
 * @param meanwhile Runs before A answers.
 */
function slowRead(cluster: ScriptedCluster, meanwhile = (): void => undefined): unknown[] {
  cluster.put("old");
  const [readA, readB] = [readerAt(cluster, A), readerAt(cluster, B)];
  const release = cluster.hold(writes({ to: [B] }));
  cluster.drop(writes({ to: [A], key: KEY }));
  cluster.drop(step("digest"));
  cluster.must({ op: "atomic", changes: [{ op: "put", key: KEY, value: "new" }] });
  const first = readB();
  release();
  cluster.world.runFor(2_000);
  meanwhile();
  return [first, readA()];
}

export const DIRECT_READ_SCRIPTS: Scripts = {
  "Q3-missed": {
    run: (cluster) => slowRead(cluster),
    withRule: ["old", "refused"],
    withoutRule: ["old", "old"],
  },

  // The journal is emptied. Then A gets the old value under a new version, as from a move whose
  // connection had broken.
  "Q3-rewrite": {
    run(cluster) {
      const { world } = cluster;
      cluster.put("old");
      const { origin } = cluster.stored(A)!;
      const read = readerAt(cluster, A);
      cluster.must({ op: "atomic", changes: [{ op: "put", key: KEY, value: "new" }] });
      world.runFor(2_000);
      const before = read();
      const { cluster: name, id: node, incarnation } = cluster.node(A).disk.control.identity;
      const place = { slot: cluster.slotOf(KEY), stamp: [1, 1_000], key: KEY };
      const ops = [{ op: "write", ...place, version: [1, 1_000], origin, value: "old", expiresAt: 0 }];
      world.ask({ op: "batch", cluster: name, node, incarnation, epoch: 1, ops }, 1_000, A);
      return [before, read()];
    },
    withRule: ["new", "refused"],
    withoutRule: ["new", "old"],
  },

  // Meanwhile A refuses another client for so long that it gives up waiting for the write.
  "Q3-generation": {
    run: (cluster) =>
      slowRead(cluster, () => {
        const read = readerAt(cluster, A);
        read();
        cluster.world.runFor(11_000);
        read();
      }),
    withRule: ["old", "refused"],
    withoutRule: ["old", "old"],
  },
};
