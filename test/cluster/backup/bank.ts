// A bank whose invariants span keys: its total, and a unique index. Each payment opens an account
// with money from the first one, so it both creates and changes keys.
import path from "node:path";
import { expect } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { createCollection } from "../../../shared/client/collections/collection.ts";
import { ANY } from "../../shared/client/collections/users.ts";
import { PATIENT } from "../../support/patient.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { toArray } from "../../support/to-array.ts";
import { runtime } from "../up/commands.ts";

const TOTAL = 1_000_000;
const PAYMENT = 30;

/** Only the record has this text, so a test can find it in a file. */
export const noteOf = (id: string): string => `the note of ${id}.`;

export class Bank {
  readonly accounts: ReturnType<typeof createCollection>;
  readonly #kv: KvClient;

  constructor(kv: KvClient) {
    this.#kv = kv;
    this.accounts = createCollection(kv, "accounts", { schema: ANY, unique: { email: ["email"] } });
  }

  async found(): Promise<void> {
    await this.accounts.prepare();
    await this.accounts.insert({ id: "first", email: "first@example.org", balance: TOTAL });
  }

  async pay(id: string, balance = PAYMENT): Promise<void> {
    await this.#kv.transaction(async (tx) => {
      const first = await this.accounts.get("first", { tx });
      await this.accounts.update("first", { balance: Number(first?.["balance"]) - balance }, { tx });
      await this.accounts.insert({ id, email: `${id}@example.org`, balance, note: noteOf(id) }, { tx });
    });
  }

  /** Checks the invariants. @returns the ids of the accounts that were paid */
  async audit(): Promise<string[]> {
    const entries = await toArray(this.#kv.scan({ prefix: "accounts::record:", values: true }));
    const records = entries.map((entry) => JSON.parse(entry.text()) as { id: string; email: string; balance: number });
    expect(
      records.reduce((sum, { balance }) => sum + balance, 0),
      "the total",
    ).toBe(TOTAL);
    expect(await this.accounts.check()).toEqual([]);
    for (const { id, email } of records) expect(await this.accounts.find("email", { email })).toMatchObject({ id });
    return records
      .map(({ id }) => id)
      .filter((id) => id !== "first")
      .toSorted();
  }
}

/** Opens a shared store in the folder of the test for a while. */
export async function withBank<Result>(use: (bank: Bank) => Promise<Result>, directory = "data"): Promise<Result> {
  await using kv = await open(path.join(folder, directory), { ...PATIENT, shared: true });
  return await use(new Bank(kv));
}

/** Runs a command in the folder of the test. @returns all that it has printed */
export async function holdfast(line: string, status = 0): Promise<string> {
  const result = await runtime(line.split(" "));
  expect(result.status, `${line}: ${result.out}${result.err}`).toBe(status);
  return result.out + result.err;
}
