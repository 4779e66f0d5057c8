// Runs commands in the folder of an application, and checks the cluster that they have grown.
import { spawnSync } from "node:child_process";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "vitest";
import { SLOTS } from "../../../shared/limits.ts";
import type { StatusAnswer } from "../../../shared/protocol/client-messages.ts";
import { folder } from "../../support/processes/own-folder.ts";

export const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const LIMIT_MS = 300_000;

export interface Ran {
  readonly out: string;
  readonly err: string;
  readonly status: number | null;
}

/** Runs `./runtime` in the test's folder, to its end. @param build Of another package. */
export function runtime(words: readonly string[], { build = ROOT, input = "" } = {}): Ran {
  const env = { ...process.env, HOLDFAST_SKIP_BUILD: "1" };
  const options = { cwd: folder, input, encoding: "utf8", timeout: LIMIT_MS, env } as const;
  const { stdout, stderr, status } = spawnSync(process.execPath, [path.join(build, "runtime"), ...words], options);
  return { out: stdout, err: stderr, status };
}

/**
 * Checks the placement, and not which nodes answer: on a busy machine, one may be slow. That
 * changes the placement only after a long time, and so does not make an unfinished growth look
 * complete.
 */
export async function expectThreeCopies(build = ROOT): Promise<void> {
  const ask = (): Partial<StatusAnswer> => JSON.parse(runtime(["status", "--json"], { build }).out) as StatusAnswer;
  let status: Partial<StatusAnswer> = {};
  await expect.poll(() => (status = ask()).nodes).toBeDefined(); // there may be an election
  expect(status).toMatchObject({ copies: 3, underReplicatedSlots: 0 });
  expect(status.nodes?.map(({ id, slots }) => `${id} ${slots}`)).toEqual(["A", "B", "C"].map((id) => `${id} ${SLOTS}`));
}
