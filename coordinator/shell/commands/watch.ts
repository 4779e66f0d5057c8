// The command `watch`. It prints how keys change until somebody presses Ctrl-C.

import { type CommandSpec, PREFIX } from "../command.ts";
import { countOf, safeText, valueForDisplay } from "../text.ts";

export const WATCH: CommandSpec = {
  name: "watch",
  group: "data",
  args: [PREFIX],
  help: "show how keys change",
  details: [
    "Begins with all present keys that have this prefix. Ctrl-C ends it.",
    "Values in between may be left out if a key changes quickly.",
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
