// The client's side of `kv.count`, for a partition and for the keys of an application.

import { DEADLINE_MS_DEFAULT } from "../../limits.ts";
import type { Grant } from "../../model/applications.ts";
import { nextKey } from "../../model/record.ts";
import type { ScanAnswer } from "../../protocol/client-messages.ts";
import { countPages } from "../../protocol/count-pages.ts";
import { ANSWER_MARGIN_MS } from "../connection/calls.ts";
import type { ScanMessage } from "../connection/wire.ts";
import { checkScan, type CountOptions } from "../values/options.ts";
import type { OperationRunner, TimeLimits } from "./operation.ts";

/** @param options As the caller gave them, so perhaps not even an object. */
export function isCountOfRange(options: unknown): options is CountOptions {
  return typeof options === "object" && options !== null && ["prefix", "from", "to"].some((name) => name in options);
}

/** @param ownPrefix The client's prefix, which `ask` adds to the message. */
export async function countKeys(
  options: CountOptions,
  ownPrefix: string,
  ask: (message: ScanMessage) => Promise<ScanAnswer>,
): Promise<{ readonly count: number }> {
  checkScan("count with a prefix", options, ownPrefix);
  const { prefix, from = "", to } = options;
  // As in a scan, a key that equals the client's prefix is left out: it would be the empty key.
  const skipsFirst = prefix === "" && from === "" && to !== "";
  const range = { prefix, from: skipsFirst ? nextKey("") : from, to };
  return await countPages((cursor) => ask({ op: "scan", count: true, ...range, cursor }));
}

/** `kv.count()` of an application. The cluster's totals would include the keys of others. */
export async function countOwnKeys(
  runner: OperationRunner,
  { prefix }: Grant,
  limits: TimeLimits,
  defaultTimeoutMs = DEADLINE_MS_DEFAULT,
): Promise<{ readonly estimate: number }> {
  const timeoutMs = Math.max(1, Math.floor((limits.timeoutMs ?? defaultTimeoutMs) - ANSWER_MARGIN_MS));
  return await runner.run({ op: "usage", prefix, limit: 1, timeoutMs }, limits, ({ keys }) => ({ estimate: keys }));
}
