// Clients of the Redis port that move money between accounts, with MULTI and EXEC. Whatever fails,
// the sum of all accounts stays 0, and no client reads another sum, in a MULTI or with MGET. In
// between, they run a payroll.
import { createContext } from "../../../coordinator/redis/context.ts";
import { isFailure, type Reply } from "../../../coordinator/redis/resp.ts";
import { RedisSession } from "../../../coordinator/redis/session.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import type { Application, ApplicationContext } from "./application.ts";
import { Payroll } from "./payroll.ts";
import { between, chance, type Random } from "../world/random.ts";

const ACCOUNTS = ["alice", "bob", "carol", "dave"];
const READS = 0.3;
const PAYROLLS = 0.4;
const AMOUNT_MAX = 100;

export class Transfers implements Application {
  readonly keys = ACCOUNTS;
  violation: string | undefined;
  readonly #world: ApplicationContext["world"];
  readonly #payroll: Payroll;

  constructor({ world }: ApplicationContext) {
    this.#world = world;
    this.#payroll = new Payroll(world);
  }

  begin(kv: KvClient, number: number, random: Random): () => Promise<void> {
    const session = new RedisSession(createContext({ kv }), { id: number, peer: "simulated" });
    const ofPayroll = this.#world.stream(`payroll ${number}`);
    return async () => {
      if (chance(ofPayroll, PAYROLLS)) await this.#payroll.pay(kv, ofPayroll);
      const reads = chance(random, READS);
      const commands = reads ? ACCOUNTS.map((key) => ["GET", key]) : this.#drawTransfer(random);
      const isMget = reads && chance(this.#world.stream(`mget ${number}`), 0.5);
      const replies = await this.#send(session, isMget ? [["MGET", ...ACCOUNTS]] : [["MULTI"], ...commands, ["EXEC"]]);
      const isAnswered = Array.isArray(replies) && !replies.some(isFailure);
      if (reads && isAnswered) this.violation ??= wrongSumOf(replies);
    };
  }

  judge(valueOf: (key: string) => unknown): string | undefined {
    return wrongSumOf(ACCOUNTS.map(valueOf)) ?? this.#payroll.judge(valueOf);
  }

  #drawTransfer(random: Random): string[][] {
    const from = between(random, 0, ACCOUNTS.length - 1);
    const to = from + between(random, 1, ACCOUNTS.length - 1);
    const amount = String(between(random, 1, AMOUNT_MAX));
    return [
      ["DECRBY", ACCOUNTS[from] ?? "", amount],
      ["INCRBY", ACCOUNTS[to % ACCOUNTS.length] ?? "", amount],
    ];
  }

  /** @returns the last reply */
  async #send(session: RedisSession, commands: readonly (readonly string[])[]): Promise<Reply> {
    let reply: Reply = null;
    for (const command of commands) reply = await session.execute(command);
    const asked = commands.map((words) => words.join(" ")).join(", ");
    const replied = JSON.stringify(reply, (_name, value: unknown) =>
      typeof value === "bigint" ? String(value) : value,
    );
    this.#world.trace(`client ${session.id}: ${asked} -> ${replied}`);
    return reply;
  }
}

/** @param balances Of all accounts. @returns the violation */
function wrongSumOf(balances: readonly unknown[]): string | undefined {
  const sum = balances.reduce<number>((all, balance) => all + Number(balance ?? 0), 0);
  return sum === 0 ? undefined : `the sum of all accounts is ${sum}: ${balances.join(", ")}`;
}
