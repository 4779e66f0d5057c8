// Scripted scenarios for the tokens of applications (A).
import { APP_TABLE_AGE_MS_MAX } from "../../../shared/limits.ts";
import { appHello } from "../workloads/tokens.ts";
import { Process } from "../world/process.ts";
import { type Message, RpcConnection } from "../world/world.ts";
import { cutOffLeader } from "./pubsub.ts";
import { A, B, C, FIRST, resultOf, type ScriptedCluster, type Scripts, SECOND } from "./script.ts";

/** Connects with a token. @returns the answer to hello, and a function that sends a ping */
function present({ world }: ScriptedCluster, token: unknown, address: string): readonly [Message, () => unknown] {
  const process = new Process("client with a token", world.timers);
  process.start();
  const connection = new RpcConnection(world.network, process, address);
  const ask = (message: Message): Message => {
    let answer: Message | undefined;
    connection.ask(message, (received) => (answer = received));
    world.runUntil(() => answer !== undefined);
    return answer as Message;
  };
  return [ask(appHello(token)), () => (connection.usable ? resultOf(ask({ op: "ping" })) : "closed")];
}

function addShop(cluster: ScriptedCluster): unknown {
  const { token } = cluster.must({ op: "addapp", app: "shop" });
  cluster.world.runFor(500);
  return token;
}

const REVOKE = { op: "revoketoken", app: "shop", name: "1" };

function revokeWhileConnected(cluster: ScriptedCluster, address: string): unknown {
  const [, ping] = present(cluster, addShop(cluster), address);
  const before = ping();
  cluster.must(REVOKE);
  cluster.world.runFor(2_000);
  return [before, ping()];
}

export const APPLICATION_SCRIPTS: Scripts = {
  /** The leader dies before any voter has a revocation. */
  A1: {
    run(cluster) {
      const token = addShop(cluster);
      const endDrop = cluster.drop(({ message }) => message["op"] === "accept");
      const revoked = cluster.send(REVOKE);
      cluster.world.runFor(100);
      cluster.world.crashCoordinator(FIRST);
      endDrop();
      cluster.failOver();
      return { revoked: resultOf(revoked()), later: resultOf(present(cluster, token, SECOND)[0]) };
    },
    withRule: { revoked: "LOST", later: "ok" },
    withoutRule: { revoked: "ok", later: "ok" },
  },
  /** The new state takes long to reach the standby. */
  "A1-standby": {
    run(cluster) {
      cluster.startStandby();
      addShop(cluster);
      cluster.delay(300, ({ message }) => "state" in message && "leader" in message);
      const { token } = cluster.must({ op: "addtoken", app: "shop" });
      return resultOf(present(cluster, token, SECOND)[0]);
    },
    withRule: "ok",
    withoutRule: "UNAUTHORIZED",
  },
  /** A new leader adds a token while its predecessor has not noticed that it is deposed. */
  "A1-wait": {
    run(cluster) {
      const { world } = cluster;
      cluster.startStandby();
      world.runFor(world.timers.untilBeat(200) + 20); // the lease has just been renewed
      cutOffLeader(world);
      world.runUntil(() => world.leader?.process.name === SECOND);
      const { token } = cluster.must({ op: "addapp", app: "shop" });
      return resultOf(present(cluster, token, FIRST)[0]);
    },
    withRule: "NO_LEADER",
    withoutRule: "UNAUTHORIZED",
  },
  A4: {
    run: (cluster) => revokeWhileConnected(cluster, FIRST),
    withRule: ["ok", "closed"],
    withoutRule: ["ok", "ok"],
  },
  "A4-node": {
    run: (cluster) => revokeWhileConnected(cluster, C),
    withRule: ["ok", "closed"],
    withoutRule: ["ok", "ok"],
  },
  /** A voter misses a revocation, and starts with the old state on its disk. */
  A5: {
    run(cluster) {
      const { world } = cluster;
      const token = addShop(cluster);
      world.crashNode(C);
      cluster.must(REVOKE);
      cluster.drop(({ to, message }) => to === C && "state" in message);
      world.startNode(C);
      world.runFor(2_000);
      return resultOf(present(cluster, token, C)[0]);
    },
    withRule: "NO_LEADER",
    withoutRule: "ok",
  },
  /** The old leader and one node are cut off together, while a new leader changes the tokens. */
  "A5-lease": {
    run(cluster) {
      const { world } = cluster;
      const old = addShop(cluster);
      cluster.startStandby();
      const [, ping] = present(cluster, old, C);
      const [minority, majority] = [
        [FIRST, C],
        [A, B, SECOND],
      ];
      for (const one of minority)
        for (const other of majority) {
          world.network.block(one, other);
          world.network.block(other, one);
        }
      world.runUntil(() => world.leader?.process.name === SECOND);
      cluster.must(REVOKE);
      const { token } = cluster.must({ op: "addtoken", app: "shop" });
      const newToken = resultOf(present(cluster, token, FIRST)[0]);
      const atFirst = ping();
      world.runFor(APP_TABLE_AGE_MS_MAX + 1_000);
      return { newToken, atFirst, later: ping() };
    },
    withRule: { newToken: "NO_LEADER", atFirst: "ok", later: "NO_LEADER" },
    withoutRule: { newToken: "UNAUTHORIZED", atFirst: "ok", later: "ok" },
  },
};
