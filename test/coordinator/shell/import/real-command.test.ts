// The decoder in the bundled program, which loads it lazily.
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { open } from "../../../../coordinator/embedded/embedded.ts";
import type { KvClient } from "../../../../shared/client/client.ts";
import { Terminal } from "../../../docs/terminal.ts";
import { JAPANESE } from "../../../support/encodings.ts";
import { PATIENT } from "../../../support/patient.ts";

let terminal: Terminal;
let kv: KvClient;

beforeAll(async () => {
  terminal = await Terminal.open();
  fs.writeFileSync(path.join(terminal.folder, "keys.csv"), JAPANESE.encode(`key,value\nb,${JAPANESE.word}\n`));
  kv = await open(path.join(terminal.folder, "data"), { ...PATIENT, shared: true });
  await kv.put("a", "1");
});
afterAll(async () => {
  await kv.close();
  await terminal[Symbol.asyncDispose]();
});

test("a pipe with a name is read once, in its encoding", async () => {
  await terminal.shell("holdfast import <(cat keys.csv) --encoding sjis");
  expect((await kv.get("b"))?.text()).toBe(JAPANESE.word);
});

test.for([
  ["get a", false],
  ["stream add chat hello", false],
  ["import keys.csv --encoding sjis --dry-run", true],
] as const)("`%s` loads the library only if it has bytes to decode", async ([command, isLoaded]) => {
  const log = await terminal.shell(
    `NODE_DEBUG=esm,module holdfast ${command} 2>log; grep -c @exodus/bytes log || true`,
  );
  expect(Number(log.trim().split("\n").at(-1)) > 0).toBe(isLoaded);
});
