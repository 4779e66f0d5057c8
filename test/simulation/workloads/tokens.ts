// Operators add and revoke tokens while clients present them to every process (A1, A4, A5).
//
//   - No leader calls a token unknown whose addition was acknowledged, and that is not being revoked.
//   - Two seconds after a revocation, no coordinator writes with it, not even on an old connection.
//     A storage node may still serve it, unless it has started since.
//   - Without faults, all processes soon agree on every token.
import { HELLO } from "../../../shared/protocol/version.ts";
import { Process } from "../world/process.ts";
import { chance, pick, type Random } from "../world/random.ts";
import { type Message, RpcConnection, type World } from "../world/world.ts";
import type { Application, ApplicationContext } from "./application.ts";
import { inTime } from "./connected.ts";

const REVOKED_WITHIN_MS = 2_000;
const TIMEOUT_MS = 1_000;
/** After the faults, until the leader reaches every node again. */
const CALM_MS = 5_000;

interface Token {
  readonly app: string;
  readonly name: string;
  readonly secret: string;
  isInDoubt: boolean;
  /** When its revocation was acknowledged. */
  revokedAt: number;
  /** The lives of the processes two seconds later. */
  lives?: ReadonlyMap<string, number>;
  /** Its open connections, by address. */
  readonly connections: Map<string, RpcConnection>;
}

export function appHello(token: unknown): Message {
  return { ...HELLO, compact: false, token };
}

export class Tokens implements Application {
  readonly keys = [];
  violation: string | undefined;
  readonly #world: World;
  readonly #process: Process;
  readonly #tokens: Token[] = [];
  #names = 0;

  constructor({ world }: ApplicationContext) {
    this.#world = world;
    this.#process = new Process("client with tokens", world.timers);
    this.#process.start();
  }

  begin(_kv: unknown, _number: number, random: Random): () => Promise<void> {
    return async () => {
      const token = pick(random, this.#tokens);
      const addresses = [...this.#world.coordinators.keys(), ...this.#world.nodes.keys()];
      if (!token || chance(random, 0.15)) await this.#add(chance(random, 0.5) ? token?.app : undefined);
      else if (chance(random, 0.2)) await this.#revoke(token);
      else await Promise.all(addresses.map((address) => this.#present(token, address)));
    };
  }

  judge(): string | undefined {
    const world = this.#world;
    world.runFor(CALM_MS);
    const { process, core } = world.leader ?? {};
    const addresses = [process?.name ?? "", ...(core?.state?.members ?? []).map(({ address }) => address)];
    for (const token of this.#tokens.filter(({ isInDoubt }) => !isInDoubt))
      for (const address of addresses) {
        const isRevoked = token.revokedAt !== Infinity;
        const label = `${token.app}/${token.name}`;
        if (isRevoked && token.connections.get(address)?.usable) return `A4: ${address} keeps a connection of ${label}`;
        let answer: Message | undefined;
        new RpcConnection(world.network, this.#process, address).ask(appHello(token.secret), (got) => (answer = got));
        world.runUntil(() => answer !== undefined);
        if ((answer?.["status"] === "ok") === isRevoked)
          return `A1: ${label} is ${isRevoked ? "revoked" : "valid"}, and ${address} says ${JSON.stringify(answer)}`;
      }
    return undefined;
  }

  /** @param existing Undefined: a new application */
  async #add(existing: string | undefined): Promise<void> {
    const name = `n${++this.#names}`;
    const app = existing ?? name;
    const answer = await this.#change(existing ? { op: "addtoken", app, name } : { op: "addapp", app });
    if (answer["status"] !== "ok") return;
    const token = { app, name: String(answer["name"]), secret: String(answer["token"]), connections: new Map() };
    this.#tokens.push({ ...token, isInDoubt: false, revokedAt: Infinity });
  }

  async #revoke(token: Token): Promise<void> {
    if (token.revokedAt !== Infinity) return;
    token.isInDoubt = true;
    const { status } = await this.#change({ op: "revoketoken", app: token.app, name: token.name });
    if (status !== "ok") return;
    const { timers, nodes } = this.#world;
    token.isInDoubt = false;
    token.revokedAt = timers.now;
    timers.after(REVOKED_WITHIN_MS, () => {
      token.lives = new Map([...nodes].map(([address, { process }]) => [address, process.up ? process.life : -1]));
    });
  }

  async #change(message: Message): Promise<Message> {
    const world = this.#world;
    const asked = { ...message, timeoutMs: TIMEOUT_MS };
    const answer = await new Promise<Message>((resolve) =>
      world.request(asked, inTime(world, asked, resolve), world.leader?.process.name),
    );
    world.trace(`${JSON.stringify(message)}: ${JSON.stringify(answer)}`);
    return answer;
  }

  async #present(token: Token, address: string): Promise<void> {
    const { network, nodes, timers } = this.#world;
    const node = nodes.get(address);
    const hasStartedSince = token.lives !== undefined && token.lives.get(address) !== node?.process.life;
    const mustRefuse = node ? hasStartedSince : timers.now - token.revokedAt > REVOKED_WITHIN_MS;
    let connection = token.connections.get(address);
    if (!connection?.usable) {
      connection = new RpcConnection(network, this.#process, address);
      token.connections.set(address, connection);
      const { final } = await this.#ask(connection, appHello(token.secret));
      if (final === true && !token.isInDoubt && token.revokedAt === Infinity)
        this.violation ??= `A1: ${address} has lost the token ${token.app}/${token.name}`;
    }
    if (!connection.usable) return;
    const request = node ? { op: "ping" } : { op: "put", key: `${token.app}/key`, value: "1" };
    const { status } = await this.#ask(connection, request);
    if (status === "ok" && mustRefuse)
      this.violation ??= `${node ? "A5" : "A4"}: ${address} serves the revoked token ${token.app}/${token.name}`;
  }

  /**
   * Closes the connection unless the answer is ok, so that no request follows a hello that was
   * lost.
   */
  async #ask(connection: RpcConnection, message: Message): Promise<Message> {
    const asked = { ...message, timeoutMs: TIMEOUT_MS };
    const answer = await new Promise<Message>((resolve) => connection.ask(asked, inTime(this.#world, asked, resolve)));
    if (answer["status"] !== "ok") connection.close();
    return answer;
  }
}
