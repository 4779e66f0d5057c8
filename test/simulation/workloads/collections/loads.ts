// Runs an `insertMany`, and turns its report into single inserts for the judge. A record that the
// report does not name must not be stored, and none at all if the outcome invites a retry.
import assert from "node:assert/strict";
import { KvError } from "../../../../shared/errors.ts";
import type { Fields } from "../../../../shared/json.ts";
import { chance, pick, type Random } from "../../world/random.ts";
import { sleep } from "../application.ts";
import type { Executed } from "./judge.ts";
import { asResult, isDuplicate, type Limits, shownDuplicate } from "./library-calls.ts";
import type { Program, Write } from "./programs.ts";
import { DEFAULT_RANK, type Records, shown } from "./releases.ts";

interface Report {
  readonly inserted?: number;
  readonly storedIds?: readonly string[];
  readonly unknownIds?: readonly string[];
}

export interface Loaded {
  /** Any but a duplicate, which is the result of one of the inserts. */
  readonly error: KvError | undefined;
  readonly inserts: Executed[];
}

export async function runLoad(records: Records, program: Program, limits: Limits, random: Random): Promise<Loaded> {
  const given = (program.calls as readonly Write[]).map(({ id, fields }) => ({ id, ...fields }));
  const source = chance(random, 0.6) ? given : slowly(given, pick(random, [1, 30, 60]));
  const ended = await records.insertMany(source, limits).catch(asResult);
  const error = ended instanceof KvError ? ended : undefined;
  if (!error) assert.deepEqual(ended, { inserted: given.length });
  const { inserted, storedIds = [], unknownIds = [] } = (error?.details ?? ended) as Report;
  assert.ok(inserted !== undefined, `insertMany does not report what it has stored: ${error?.message}`);
  if (error?.outcome === "failed" && error.retryable) return { error, inserts: [] };
  if (error?.outcome === "unknown")
    assert.ok(inserted + storedIds.length + unknownIds.length > 0, `unknown without an effect: ${error.message}`);
  const refusal = isDuplicate(error) ? shownDuplicate(error) : undefined;
  const inserts = given.flatMap((record, at): Executed[] => {
    const single = { ...program, calls: [program.calls[at]!] };
    if (at < inserted || (at > inserted && storedIds.includes(record.id)))
      return [{ program: single, results: [shown(program.release, { rank: DEFAULT_RANK, ...record })] }];
    if (at === inserted && refusal !== undefined) return [{ program: single, results: [refusal] }];
    return unknownIds.includes(record.id) ? [{ program: single, results: undefined }] : [];
  });
  return { error: refusal === undefined ? error : undefined, inserts };
}

async function* slowly(records: readonly Fields[], pauseMs: number): AsyncGenerator<Fields> {
  for (const record of records) {
    yield record;
    await sleep(pauseMs);
  }
}
