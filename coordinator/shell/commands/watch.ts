// The command `watch`: prints the change stream of a prefix until Ctrl-C.

import { type CommandSpec, PREFIX } from "../command.ts";
import { countOf, safeText, valueForDisplay } from "../text.ts";

export const WATCH: CommandSpec = {
  name: "watch",
  group: "data",
  forApps: true,
  args: [PREFIX],
  help: "show how keys change",
  details: [
    "Begins with all current keys that have this prefix. Ctrl-C ends it.",
    "Intermediate values may be skipped if a key changes quickly.",
  ],
  examples: ["watch", "watch config:"],
  run: async (context, args) => {
    const { prefix = "" } = args.words;
    let changes = 0;
    await context.watch(prefix, ({ key, value, version, expiresAt }) => {
      changes++;
      const text = value === null ? "deleted" : `-> ${valueForDisplay(value, context)}`;
      const expiry = expiresAt === undefined ? {} : { expiresAt };
      context.emit(`${safeText(key)} ${text}`, { key, value, version, ...expiry });
    });
    return { lines: [`Stopped watching after ${countOf(changes, "change")}.`], json: { status: "ok", changes } };
  },
};
