// Scripted scenarios for the turns of transactions (T17).
import type { KvClient, KvError, Transaction } from "../../../shared/client/client.ts";
import { createCollection } from "../../../shared/client/collections/collection.ts";
import type { CommitOptions } from "../../../shared/client/values/options.ts";
import { TURN_MS } from "../../../shared/limits.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { constantId } from "../mutants/thresholds.ts";
import { sleep } from "../workloads/application.ts";
import { schemaOf } from "../workloads/collections/releases.ts";
import { libraryClient } from "../workloads/library-client.ts";
import { appHello } from "../workloads/tokens.ts";
import { Process } from "../world/process.ts";
import { type Message, RpcConnection } from "../world/world.ts";
import { withClient } from "./client-library.ts";
import { retryFields } from "./retries.ts";
import { FIRST, KEY, resultOf, type Script, type ScriptedCluster, type Scripts } from "./script.ts";

type Work = (tx: Transaction, kv: KvClient) => Promise<unknown>;

/** Longer than a transaction that waits for nothing, and shorter than a turn. */
const PROMPT_MS = 300;

/** A connection that speaks the protocol by hand. It never asks again by itself, as if frozen. */
function connection({ world }: ScriptedCluster, token?: unknown): (message: Message) => () => Message | undefined {
  const process = new Process("claimant", world.timers);
  process.start();
  const rpcs = new RpcConnection(world.network, process, FIRST);
  rpcs.ask(appHello(token), () => {});
  return (message) => {
    let answer: Message | undefined;
    rpcs.ask(message, (received) => (answer = received));
    return () => answer;
  };
}

function claim(turn: number, key = KEY, prefix = ""): Message {
  return { op: "waitturn", turn, prefix, reads: [key], writes: [key] };
}

function update(key = KEY, thinkMs = 0): Work {
  return async (tx) => {
    await tx.get(key);
    await sleep(thinkMs);
    tx.put(key, "new");
  };
}

async function observe(kv: KvClient, work: Work, options?: CommitOptions) {
  const startedAtMs = monotonicMs();
  let runs = 0;
  const end = await kv
    .transaction((tx) => (runs++, work(tx, kv)), options)
    .then(
      () => "ok",
      ({ code }: KvError) => code,
    );
  return { end, runs, tookMs: monotonicMs() - startedAtMs };
}

/** Runs `use` while a frozen process has the turn for `KEY`. */
function besideHolder(use: (kv: KvClient, cluster: ScriptedCluster) => Promise<unknown>): Script["run"] {
  return (cluster) =>
    withClient(cluster, async (kv) => {
      connection(cluster)(claim(1));
      await sleep(50);
      return await use(kv, cluster);
    });
}

/** Whether a function of 100 ms wins while a rival runs the same work at once, without a pause. */
function slowAgainstFast(work: Work): Script {
  return {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        await using other = libraryClient(cluster.world, new Process("writer", cluster.world.timers), 10_000);
        const untilMs = monotonicMs() + 1_000;
        const writing = (async () => {
          while (monotonicMs() < untilMs) await observe(other, work);
        })();
        await sleep(100);
        const { end } = await observe(kv, (tx) => work(tx, kv).then(() => sleep(100)));
        const hasWon = end === "ok" && monotonicMs() < untilMs;
        await writing;
        return hasWon;
      }),
    withRule: true,
    withoutRule: false,
  };
}

/** Asks with a token of the application "shop". */
function asShop(readOnly: boolean, request: Message): Script {
  return {
    run(cluster) {
      cluster.must({ op: "addapp", app: "shop" });
      const answer = connection(cluster, cluster.must({ op: "addtoken", app: "shop", readOnly })["token"])(request);
      cluster.world.runFor(100);
      return resultOf(answer() ?? {});
    },
    withRule: "FORBIDDEN",
    withoutRule: "ok",
  };
}

export const TURN_SCRIPTS: Scripts = {
  T17: slowAgainstFast(update()),
  "T17-range": slowAgainstFast(async (tx) => {
    let last = "rows~1000000";
    for await (const key of tx.scan({ prefix: "rows~", reverse: true, limit: 1 })) last = key;
    tx.put(`rows~${Number(last.slice("rows~".length)) + 1}`, "1");
  }),

  // A loser has scanned one range, and takes its time. Others update keys before and after that.
  "T17-bounds": {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        await using other = libraryClient(cluster.world, new Process("writer", cluster.world.timers), 10_000);
        const keys = ["rows~a", "rows~z"];
        let runs: number[] | undefined;
        await kv.transaction(async (tx) => {
          const { done } = await tx.scan({ prefix: "rows~m" }).next();
          if (done) await other.put("rows~m", "first");
          else runs ??= await Promise.all(keys.map(async (key) => (await observe(other, update(key))).runs));
        });
        return runs;
      }),
    withRule: [1, 1],
    withoutRule: [2, 2],
  },

  // Each scans its own day and books there. The first has only an upper bound.
  "T17-neighbour": {
    run(cluster) {
      const ask = connection(cluster);
      const booking = (day: number, start: string): Message => ({
        ...claim(day, "days~"),
        writes: [`days~${day}:ann`],
        starts: [start],
        ends: [`days~${day + 1}`],
      });
      const answers = [booking(1, "days~"), booking(2, "days~2")].map(ask);
      cluster.world.runFor(100);
      return answers.map((answer) => answer()?.["isFirst"]);
    },
    withRule: [true, true],
    withoutRule: [true, undefined],
  },

  "T17-tenant": {
    run(cluster) {
      const asks = ["blog", "shop"].map((app) => {
        const ask = connection(cluster, cluster.must({ op: "addapp", app })["token"]);
        return (turn: number) => ask(claim(turn, KEY, `${app}/`));
      });
      const answers = asks.flatMap((ask) => [ask(1), ask(2)]);
      cluster.world.runFor(100);
      return answers.filter((answer) => answer()?.["isFirst"]).length;
    },
    withRule: 2,
    withoutRule: 1,
  },

  "T17-messages": slowAgainstFast((tx, kv) => (tx.add(kv.stream("log"), {}), update()(tx, kv))),

  // Three claims are made in turn. The first one ends.
  "T17-order": {
    run(cluster) {
      const ask = connection(cluster);
      const answers = [1, 2, 3].map((turn) => ask(claim(turn)));
      ask({ op: "waitturn", turn: 1 });
      cluster.world.runFor(100);
      return answers.map((answer) => answer()?.["isFirst"]);
    },
    withRule: [true, true, undefined],
    withoutRule: [true, true, true],
  },

  // A put gets between the read and the commit of a run that has its turn.
  "T17-checks": {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        await using other = libraryClient(cluster.world, new Process("writer", cluster.world.timers), 10_000);
        const puts = ["second", "first"];
        await kv.transaction(async (tx) => {
          tx.put(KEY, `${(await tx.get(KEY))?.text()}!`);
          const value = puts.pop();
          if (value !== undefined) await other.put(KEY, value);
        });
        return (await kv.get(KEY))?.text();
      }),
    withRule: "second!",
    withoutRule: "first!",
  },

  // The answer to a commit is lost, and a rival claims its key before the retry.
  "T17-retry": {
    run(cluster) {
      const changes = [{ op: "put", key: KEY, value: "1" }];
      const first = {
        op: "atomic",
        checks: [{ key: KEY, version: null }],
        changes,
        givesWay: true,
        operation: "ann!1",
      };
      const retry = { ...first, ...retryFields(cluster) };
      cluster.must(first);
      cluster.must(claim(1));
      return resultOf(cluster.ask(retry));
    },
    withRule: "ok",
    withoutRule: "CONDITION_FAILED",
  },

  "T17-plain": {
    run: besideHolder(async (kv) => {
      const { version } = await kv.put(KEY, "plain");
      const commit = kv.atomic().check(KEY, version).put(KEY, "atomic").commit();
      return await commit.then(
        () => "ok",
        ({ code }: KvError) => code,
      );
    }),
    withRule: "ok",
    withoutRule: "CONDITION_FAILED",
  },

  "T17-rival": {
    run: besideHolder(async (kv) => (await observe(kv, (tx) => tx.get(KEY).then(() => tx.put("pear", "1")))).runs),
    withRule: 1,
    withoutRule: 2,
  },

  "T17-blind": {
    run: besideHolder(async (kv) => (await observe(kv, async (tx) => tx.put(KEY, "new"))).runs),
    withRule: 1,
    withoutRule: 2,
  },

  // Ten slow transactions read a setting, which changes once.
  "T17-readers": {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        const read =
          (number: number): Work =>
          async (tx) => {
            await tx.get(KEY);
            await sleep(500);
            tx.put(`${number}`, "1");
          };
        const calls = Array.from({ length: 10 }, (_, number) => observe(kv, read(number)));
        await sleep(100);
        await kv.put(KEY, "changed");
        return (await Promise.all(calls)).every(({ tookMs }) => tookMs < 3_000);
      }),
    withRule: true,
    withoutRule: false,
  },

  // It gives way once, and then loses 19 times to a plain put.
  "T17-runs": {
    run: besideHolder(async (kv, { world }) => {
      await using other = libraryClient(world, new Process("writer", world.timers), 10_000);
      let puts = 20;
      const { end } = await observe(kv, async (tx) => {
        await update()(tx, kv);
        if (puts-- > 0) await other.put(KEY, "plain");
      });
      return end;
    }),
    withRule: "ok",
    withoutRule: "CONDITION_FAILED",
  },

  "T17-patience": {
    run: besideHolder(async (kv) => (await observe(kv, update(), { timeoutMs: 600 })).end === "ok"),
    withRule: true,
    withoutRule: false,
  },

  // Its timeout leaves no time for a second run.
  "T17-late": {
    run: besideHolder(async (kv) => (await observe(kv, update(KEY, 400), { timeoutMs: 600 })).end),
    withRule: "ok",
    withoutRule: "CANCELLED",
  },

  // The queue is longer than `close` waits.
  "T17-closing": {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        await using closing = libraryClient(cluster.world, new Process("closing", cluster.world.timers));
        await closing.get(KEY);
        const queue = Array.from({ length: 20 }, () => observe(kv, update(KEY, 900)));
        await sleep(1_500);
        const call = observe(closing, update());
        await sleep(100);
        await closing.close();
        await Promise.all(queue);
        return (await call).end;
      }),
    withRule: "ok",
    withoutRule: "SHUTTING_DOWN",
  },

  // A run that has its turn awaits a transaction that needs the same key.
  "T17-lapse": {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        await using other = libraryClient(cluster.world, new Process("inner", cluster.world.timers), 10_000);
        const innerMs: number[] = [];
        await observe(kv, async (tx) => {
          await update()(tx, kv);
          if (innerMs.length < 2) innerMs.push((await observe(other, update())).tookMs);
        });
        return Math.max(...innerMs) < TURN_MS + PROMPT_MS;
      }),
    withRule: true,
    withoutRule: false,
  },

  "T17-frozen": {
    run: besideHolder(async (kv, cluster) => {
      const ask = connection(cluster);
      for (let turn = 1; turn <= 10; turn++) ask(claim(turn));
      await sleep(50);
      return (await observe(kv, update())).tookMs < 2 * TURN_MS + PROMPT_MS;
    }),
    withRule: true,
    withoutRule: false,
  },

  "T17-prolonged": {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        const ask = connection(cluster);
        for (let askAtMs = 0; askAtMs < 5 * TURN_MS; askAtMs += 200)
          cluster.world.timers.after(askAtMs, () => ask(claim(1)));
        await sleep(50);
        return (await observe(kv, update())).tookMs < TURN_MS + PROMPT_MS;
      }),
    withRule: true,
    withoutRule: false,
  },

  "T17-slow": {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        const slow = observe(kv, update(KEY, 1.5 * TURN_MS));
        await sleep(100);
        await kv.put(KEY, "plain");
        await sleep(1.5 * TURN_MS);
        const { tookMs } = await observe(kv, update());
        await slow;
        return tookMs < PROMPT_MS;
      }),
    withRule: true,
    withoutRule: false,
  },

  // Plain puts defeat every run for a second, which is longer than 20 runs without a pause take.
  "T17-backoff": {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        await using other = libraryClient(cluster.world, new Process("writer", cluster.world.timers), 10_000);
        const untilMs = monotonicMs() + 1_000;
        const { end } = await observe(kv, async (tx) => {
          await update()(tx, kv);
          if (monotonicMs() < untilMs) await other.put(KEY, "plain");
        });
        return end;
      }),
    withRule: "ok",
    withoutRule: "CONDITION_FAILED",
  },

  // A frozen process has the turn for a record. The client's first write waits, and holds up its
  // second.
  "T17-backlog": {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        const issues = createCollection(kv, "issues", { schema: schemaOf("old") });
        await issues.prepare();
        await issues.insert({ id: "a" });
        connection(cluster)(claim(1, "issues::record:a"));
        await sleep(50);
        const writes = [{}, { timeoutMs: PROMPT_MS }].map((limits) => issues.update("a", { owner: "ann" }, limits));
        return (await Promise.allSettled(writes)).map(({ status }) => status);
      }),
    withRule: ["fulfilled", "fulfilled"],
    withoutRule: ["fulfilled", "rejected"],
  },

  "T17-prefix": asShop(false, claim(1)),
  "T17-read-only": asShop(true, claim(1, KEY, "shop/")),

  // One application claims more than the leader holds.
  "T17-application": {
    thresholds: {
      [constantId("shared/limits.ts", "CLAIMS_BYTES_MAX")]: 20_000,
      [constantId("shared/limits.ts", "APP_CLAIMS_BYTES_MAX")]: 5_000,
    },
    run(cluster) {
      const ask = connection(cluster, cluster.must({ op: "addapp", app: "shop" })["token"]);
      for (let turn = 1; turn <= 50; turn++) ask(claim(turn, KEY, "shop/"));
      cluster.world.runFor(100);
      return resultOf(cluster.ask(claim(1, "a longer key of the operator")));
    },
    withRule: "ok",
    withoutRule: "OVERLOADED",
  },
};
