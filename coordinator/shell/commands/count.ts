// The command that counts the keys of a partition.

import { countPages } from "../../../shared/protocol/count-pages.ts";
import { checkSortedScan } from "../../../shared/protocol/sorted-scan.ts";
import { type CommandSpec, PREFIX } from "../command.ts";
import { throwIfCancelled } from "../failure.ts";
import { BOUNDS } from "./data.ts";

export const COUNT: CommandSpec = {
  name: "count",
  group: "data",
  forApps: true,
  args: [PREFIX],
  options: BOUNDS,
  help: "count the keys of a partition",
  details: [
    "The prefix needs a partition key and its ~, such as orders:ann~.",
    "`stats` estimates the keys of the whole cluster.",
  ],
  examples: ["count orders:ann~", "count orders:ann~ --from 2026-05 --to 2026-06"],
  run: async (context, args) => {
    const prefix = args.words["prefix"] ?? "";
    const { from, to } = args.options;
    const range = { count: true, ...(from !== undefined && { from }), ...(to !== undefined && { to }) };
    checkSortedScan(range, prefix);
    const { count } = await countPages(async (cursor) => {
      throwIfCancelled(context);
      const request = { op: "scan", prefix, ...range } as const;
      if (cursor === undefined) return await context.call<"scan">(request);
      return await context.retry(() => context.call<"scan">({ ...request, cursor }));
    });
    return { lines: [String(count)], json: { status: "ok", count } };
  },
};
