// Pipelines whose connections break while the leader lives, so that the library retries operations
// that this same leader has applied, refused, or never received (C8). Other pipelines lose their
// leader while one replica lags behind.
import type { KvClient } from "../../../../shared/client/client.ts";
import { KvError } from "../../../../shared/errors.ts";
import { parsePair, ZERO } from "../../../../shared/model/record.ts";
import { checkDurable } from "../../checkers/durability.ts";
import { between, chance, pick, type Random } from "../../world/random.ts";
import type { World } from "../../world/world.ts";
import { type Application, type ApplicationContext, sleep } from "../application.ts";
import { Pipelines } from "./pipelines.ts";

/** Written at level `one`, so it has no linearizable history. */
const LOOSE_KEY = "loose";
const SILENCE_MS_MAX = 80;

export class CutPipelines implements Application {
  readonly keys = [];
  readonly #world: World;
  readonly #pipelines: Pipelines;

  constructor(context: ApplicationContext) {
    this.#world = context.world;
    this.#pipelines = new Pipelines(context);
  }

  get violation(): string | undefined {
    return this.#pipelines.violation;
  }

  begin(kv: KvClient, number: number, random: Random): () => Promise<void> {
    const pipeline = this.#pipelines.begin(kv, number, random);
    const client = `client ${number}`;
    return async () => {
      const fault = chance(random, 0.1) ? this.#cutLeader() : this.#cut(client);
      await Promise.all([fault, chance(random, 0.1) ? this.#putLoose(kv) : pipeline()]);
    };
  }

  /** Loses the answers or the requests of the first attempts, and at times those of the retries. */
  async #cut(client: string): Promise<void> {
    const { network, stream } = this.#world;
    const random = stream(`cuts of ${client}`);
    while (chance(random, 0.5)) {
      const leader = this.#world.leader?.process.name ?? "";
      const [from, to] = chance(random, 0.8) ? [leader, client] : [client, leader];
      network.block(from, to);
      await sleep(between(random, 5, SILENCE_MS_MAX));
      for (const connection of network.connectionsOf(client))
        if (connection.server.process.name === leader) connection.break();
      await sleep(1);
      network.unblock(from, to);
      await sleep(between(random, 5, SILENCE_MS_MAX));
    }
  }

  /** The leader restarts, and its last messages to one node are lost. */
  async #cutLeader(): Promise<void> {
    const { network, nodes, leader, stream } = this.#world;
    if (!leader) return;
    const random = stream("cuts of the leader");
    const { name } = leader.process;
    const node = pick(random, [...nodes.keys()]) ?? "";
    network.block(name, node);
    await sleep(between(random, 5, SILENCE_MS_MAX));
    if (leader.process.up) this.#world.crashCoordinator(name);
    await sleep(5);
    network.unblock(name, node);
    if (!leader.process.up) this.#world.startCoordinator(name);
  }

  async #putLoose(kv: KvClient): Promise<void> {
    try {
      const { version } = await kv.put(LOOSE_KEY, "1", { consistency: "one" });
      checkDurable(this.#world, { key: LOOSE_KEY, version: parsePair(version) ?? ZERO, level: "one" });
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
    }
  }
}
