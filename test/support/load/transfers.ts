// Clients that move money between the accounts of a few families while a cluster is killed and
// frozen around them. The sum never changes, and every confirmed transfer has happened once.
//
// Each transfer also writes a key of its own. So at the end, these keys say what every account must
// have.
import { connect, type KvClient, KvError } from "../../../shared/client/client.ts";
import { PATIENT, PATIENT_CONNECT } from "../patient.ts";
import { seededRandom } from "../random.ts";

const FAMILY = 4;
const ACCOUNTS = Array.from({ length: 4 * FAMILY }, (_, index) => `account:${index}`);
const OPENING_BALANCE = 1_000;
const AMOUNT_MAX = 20;
const CALLERS = 8;
const AUDITORS = 2;
const TIMEOUT_MS = 5_000;
const PREFIX = "transfer:";

export interface TransferReport {
  readonly confirmed: number;
  readonly unknown: number;
  /** How often a client read all accounts of a family atomically. */
  readonly audits: number;
  /** What is wrong. Empty if no money was lost or made. */
  readonly wrong: readonly string[];
}

interface Transfer {
  readonly id: string;
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

export class Transfers {
  readonly #kv: KvClient;
  readonly #random: () => number;
  readonly #callers: readonly Promise<void>[];
  readonly #outcomes = new Map<string, "ok" | "failed" | "unknown">();
  readonly #wrong: string[] = [];
  #audits = 0;
  #running = true;

  static async start(addresses: readonly string[], seed: number): Promise<Transfers> {
    const kv = await connect(addresses, { timeoutMs: TIMEOUT_MS, ...PATIENT_CONNECT });
    const opening = kv.atomic();
    for (const account of ACCOUNTS) opening.put(account, String(OPENING_BALANCE));
    await opening.commit(PATIENT);
    return new Transfers(kv, seed);
  }

  private constructor(kv: KvClient, seed: number) {
    this.#kv = kv;
    this.#random = seededRandom(seed);
    const moving = Array.from({ length: CALLERS }, (_, index) => this.#move(index % 2 === 0 ? byHand : inTransaction));
    const auditing = Array.from({ length: AUDITORS }, () => this.#audit());
    this.#callers = [...moving, ...auditing];
  }

  async #move(pay: typeof byHand): Promise<void> {
    while (this.#running) {
      const family = this.#family();
      const [from = ""] = family.splice(this.#below(FAMILY), 1);
      const to = family[this.#below(FAMILY - 1)] ?? "";
      const id = `${PREFIX}${this.#outcomes.size}`;
      this.#outcomes.set(id, "unknown");
      this.#outcomes.set(id, await outcomeOf(pay(this.#kv, { id, from, to, amount: 1 + this.#below(AMOUNT_MAX) })));
    }
  }

  #below(end: number): number {
    return Math.floor(this.#random() * end);
  }

  /** The accounts of a random family. */
  #family(): string[] {
    const first = this.#below(ACCOUNTS.length / FAMILY) * FAMILY;
    return ACCOUNTS.slice(first, first + FAMILY);
  }

  /** Reads all accounts of a family at one moment, again and again. */
  async #audit(): Promise<void> {
    while (this.#running) {
      const family = this.#family();
      let sum = 0;
      const read = this.#kv.transaction(async (tx) => {
        const entries = await Promise.all(family.map((account) => tx.get(account)));
        sum = entries.reduce((total, entry) => total + Number(entry?.text()), 0);
      });
      if ((await outcomeOf(read)) !== "ok") continue;
      this.#audits++;
      if (sum !== FAMILY * OPENING_BALANCE) this.#wrong.push(`the sum of ${family.join(" + ")} was ${sum}`);
    }
  }

  /** Stops all callers, and compares the accounts with the transfers that have happened. */
  async stop(): Promise<TransferReport> {
    this.#running = false;
    await Promise.all(this.#callers);
    const expected = new Map(ACCOUNTS.map((account) => [account, OPENING_BALANCE]));
    const happened = new Set<string>();
    for await (const entry of this.#kv.scan({ prefix: PREFIX, values: true, ...PATIENT })) {
      const { from, to, amount } = entry.json<Transfer>();
      happened.add(entry.key);
      expected.set(from, (expected.get(from) ?? 0) - amount);
      expected.set(to, (expected.get(to) ?? 0) + amount);
    }
    for (const [id, outcome] of this.#outcomes)
      if (outcome !== "unknown" && happened.has(id) !== (outcome === "ok"))
        this.#wrong.push(`${id} was ${outcome}, and has ${happened.has(id) ? "" : "not "}happened`);
    for (const [account, balance] of expected) {
      const found = Number((await this.#kv.get(account, PATIENT))?.text());
      if (found !== balance) this.#wrong.push(`${account} has ${found}, and its transfers make ${balance}`);
    }
    const count = (wanted: string): number => [...this.#outcomes.values()].filter((one) => one === wanted).length;
    return { confirmed: count("ok"), unknown: count("unknown"), audits: this.#audits, wrong: this.#wrong };
  }

  async close(): Promise<void> {
    this.#running = false;
    await this.#kv.close();
  }
}

/** With `kv.atomic`: only the payer's account must not have changed. */
async function byHand(kv: KvClient, { id, from, to, amount }: Transfer): Promise<void> {
  const payer = await kv.get(from);
  const changes = kv.atomic().check(from, payer).check(id, null).increment(from, -amount).increment(to, amount);
  await changes.put(id, JSON.stringify({ from, to, amount })).commit();
}

async function inTransaction(kv: KvClient, { id, from, to, amount }: Transfer): Promise<void> {
  await kv.transaction(async (tx) => {
    const [payer, payee] = await Promise.all([tx.get(from), tx.get(to)]);
    tx.put(from, String(Number(payer?.text()) - amount));
    tx.put(to, String(Number(payee?.text()) + amount));
    tx.put(id, JSON.stringify({ from, to, amount }));
  });
}

async function outcomeOf(work: Promise<void>): Promise<"ok" | "failed" | "unknown"> {
  try {
    await work;
    return "ok";
  } catch (error) {
    if (error instanceof KvError) return error.outcome;
    throw error;
  }
}
