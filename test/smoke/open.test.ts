// `open` in real processes, which import the built package. test/cluster/embedded/ has the details.
import { expect, test } from "vitest";
import { runApplication } from "../cluster/embedded/applications.ts";
import { useOwnFolders } from "../support/processes/own-folder.ts";

useOwnFolders();

test("an application reads what another one wrote into the same directory", async () => {
  await runApplication(`const kv = await open(); await kv.put("apple", "3"); await kv.close();`);
  const reader = `const kv = await open(); console.log((await kv.get("apple")).text()); await kv.close();`;
  expect(await runApplication(reader)).toBe("3");
});
