// The commit of a Redis transaction that has a single key.
import { expect, test } from "vitest";
import { useWarnings, warned } from "../../../shared/client/collections/warned.ts";
import { clientOf, memoryStore } from "../memory-store.ts";

useWarnings();

test("a blind write, and one of an absent or present key, cause no warning", async () => {
  const ask = clientOf(memoryStore());
  const replies: string[] = [];
  for (const command of ["SET a 1", "SET b 1 NX", "SET b 2 XX", "DEL a"]) {
    for (const line of ["MULTI", command]) await ask(line);
    replies.push(await ask("EXEC"));
  }
  expect([replies, warned()]).toEqual([["*1 +OK", "*1 +OK", "*1 +OK", "*1 :1"], []]);
});
