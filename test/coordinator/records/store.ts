// A shared store of `open`, which the shell reaches as `holdfast` does. Each test has a collection
// of its own, and the library is the oracle.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { Readable } from "node:stream";
import { afterAll, beforeAll, beforeEach } from "vitest";
import { shellOptions } from "../../../coordinator/cli/connect.ts";
import { parseInvocation } from "../../../coordinator/cli/flags.ts";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { splitWords } from "../../../coordinator/shell/words.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { createCollection } from "../../../shared/client/collections/collection.ts";
import type { Fields } from "../../../shared/json.ts";
import { ANY, EMAIL, type Users } from "../../shared/client/collections/users.ts";
import { PATIENT } from "../../support/patient.ts";
import { toArray } from "../../support/to-array.ts";
import { type Printed, type RunOptions, runWords } from "../shell/run-shell.ts";

export const DECLARED = { schema: ANY, unique: EMAIL, indexes: { age: { by: ["age"], sort: ["email"] } }, version: 3 };
export const ANN = { id: "1", email: "ann@example.org", age: 30 };
export const BOB = { id: "2", email: "bob@example.org", age: 30 };

export let folder: string;
export let kv: KvClient;
export let users: Users;
export let shell: RunOptions;

export function useUsers(): void {
  beforeAll(async () => {
    folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-records-"));
    await openStore();
  });
  beforeEach(async () => {
    await kv.deletePrefix("users:");
    await users.prepare();
    await users.prune(); // raises minVersion
  });
  afterAll(async () => {
    await kv.close();
    fs.rmSync(folder, { recursive: true, force: true });
  });
}

export async function openStore(): Promise<void> {
  kv = await open(path.join(folder, "data"), { ...PATIENT, shared: true });
  users = createCollection(kv, "users", DECLARED);
  const { flags } = parseInvocation(["--cluster-file", path.join(folder, "data", "up", "cluster.json")]);
  const { connect, client } = shellOptions(flags);
  shell = { connect, ...(client && { client }) };
}

/** A command prints these once it has run for two seconds, which depends on the machine. */
const PROGRESS = /^(?:(?:import|export|restore|check|repair|drop-index|tenants): |read the types of ).*\n/gm;

export async function run(line: string, input: string | Buffer = "", options: RunOptions = {}): Promise<Printed> {
  const words = splitWords(line).map(({ text }) => text);
  const printed = await runWords(words, { ...shell, input: Readable.from([input]), ...options });
  return { ...printed, errors: printed.errors.replaceAll(PROGRESS, "") };
}

/** Runs the commands that a message names. */
export async function followAdvice({ errors }: Printed): Promise<number[]> {
  const statuses: number[] = [];
  for (const [, line = ""] of errors.matchAll(/`\S+ (records [^`]+)`/g)) statuses.push((await run(line)).status);
  return statuses;
}

export function byId(records: readonly Fields[]): Fields[] {
  return records.toSorted((one, other) => (String(one["id"]) < String(other["id"]) ? -1 : 1));
}

export async function stored(records: Pick<Users, "all"> = users): Promise<Fields[]> {
  return byId(await toArray(records.all()));
}

export function ndjson(records: readonly object[]): string {
  return records.map((record) => `${JSON.stringify(record)}\n`).join("");
}
