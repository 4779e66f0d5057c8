// Transactions of the client library that pay 1 from a fund to each of up to 511 wallets. Each
// payment reads the fund again, and so the transaction's own write. Whatever fails, the fund has
// lost what the wallets have gained, and that agrees with the outcomes that the clients were told.
import { type KvClient, KvError, type Transaction } from "../../../shared/client/client.ts";
import { ATOMIC_BATCH_KEYS, ATOMIC_KEYS_MAX } from "../../../shared/limits.ts";
import { checkedTransaction } from "../checkers/unsent-commits.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

const FUND = "fund";
const WALLETS = Array.from({ length: ATOMIC_KEYS_MAX - 1 }, (_, index) => `wallet ${index}`);
const FEW_MAX = 3;

export class Payroll {
  readonly #world: World;
  /** Large commits cost real time. */
  #largeLeft: number;
  #walletsUsed = 0;
  #confirmed = 0;
  #unknown = 0;

  constructor(world: World) {
    this.#world = world;
    this.#largeLeft = pick(world.stream("payroll"), [0, 3, 6]);
  }

  async pay(kv: KvClient, random: Random): Promise<void> {
    const wallets = WALLETS.slice(0, this.#drawCount(random));
    this.#walletsUsed = Math.max(this.#walletsUsed, wallets.length);
    try {
      await checkedTransaction(kv, async (tx) => {
        for (const wallet of wallets) await payOne(tx, wallet);
      });
      this.#confirmed += wallets.length;
      this.#world.trace(`payroll of ${wallets.length}: ok`);
    } catch (error) {
      if (!(error instanceof KvError) || !(error.retryable || error.code === "CONDITION_FAILED")) throw error;
      if (error.outcome === "unknown") this.#unknown += wallets.length;
      this.#world.trace(`payroll of ${wallets.length}: ${error.code}`);
    }
  }

  #drawCount(random: Random): number {
    if (this.#largeLeft === 0 || !chance(random, 0.3)) return between(random, 1, FEW_MAX);
    this.#largeLeft--;
    return chance(random, 0.5) ? WALLETS.length : between(random, ATOMIC_BATCH_KEYS - 1, WALLETS.length);
  }

  /** @returns the violation */
  judge(valueOf: (key: string) => unknown): string | undefined {
    const paid = -Number(valueOf(FUND));
    const received = WALLETS.slice(0, this.#walletsUsed).reduce((sum, key) => sum + Number(valueOf(key)), 0);
    if (paid !== received) return `the fund has paid ${paid}, and the wallets have ${received}`;
    if (paid >= this.#confirmed && paid <= this.#confirmed + this.#unknown) return undefined;
    return `the fund has paid ${paid}, but ${this.#confirmed} are confirmed and ${this.#unknown} unknown`;
  }
}

async function payOne(tx: Transaction, wallet: string): Promise<void> {
  tx.put(FUND, String(Number((await tx.get(FUND))?.text() ?? 0) - 1));
  tx.increment(wallet);
}
