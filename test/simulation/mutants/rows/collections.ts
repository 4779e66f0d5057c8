// Planted bugs of collections.
import type { Table } from "../row.ts";

export const COLLECTIONS: Table = {
  "shared/client/collections/write.ts": [
    [
      "I1",
      "store.definition.read(<<view>>)",
      "{ copy: 0, get: async (key) => ({ text: (await store.client.get(key, {})).text() }) }",
    ],
    ["I1-undeclared", "seen.definition.indexes", "[...seen.own.values()]"],
    ["I2", "=> <<unique>> ||", "false"],
    ["I2-rival", "if (<<rival>> ||", "false"],
    ["I3", "expiry: <<after.expiry>>", "{}"],
    ["I3-changed", "isSameExpiry(before.expiry, after.expiry)", "true"],
  ],
  "shared/client/collections/definition.ts": [
    ["I1-unenforced", "if (<<unenforced>>)", "false"],
    ["I1-version", "version >= minVersion", "true"],
    ["I7-change", "commit.check(key, copies[copy]?.version ?? null)", "undefined"],
  ],
  "shared/client/collections/views.ts": [["I2-turns", "this.#lastCall.then(run, run)", "run()"]],
  "shared/client/collections/store.ts": [["I4-owner", "entriesOf(at, asFields(json), [index]).has(key)", "true"]],
  "shared/client/collections/queries.ts": [
    ["I4", "range.prefixes.has(prefix)", "true"],
    ["I4-scanned", "scannedPart(range, page, reverse)", "range"],
    ["I4-find", "entry.version === strayVersion", "true"],
    ["I5", "seen.version === version", "true"],
    ["I5-ready", "index = <<own.get(name)>>", "own.has(name) && { ...own.get(name), ready: true }"],
  ],
  "shared/client/collections/audit.ts": [
    ["I3-build", "expiry: <<record.expiry>>", "{}"],
    ["I6", "examine(<<view>>)", "new TransactionView(new Transaction(store.client, limitsOf(limits)), 0)"],
    ["I6-duplicate", "if (<<rival>>)", "false"],
  ],
  "shared/client/collections/upkeep.ts": [
    ["I7", "now.version === version", "true"],
    ["I7-position", 'saved["of"] === of', "true"],
    ["I8", "indexNumber > definition.lastNumber", "false"],
    ["I8-version", "store.definition.checkIsNewest(now)", "undefined"],
    ["I8-successor", "declared?.ready === false", "false"],
    ["I8-reuse", "{ lastNumber } = <<definition>>", "{ lastNumber: definition.indexes.at(-1)?.number ?? 0 }"],
  ],
};
