// Which ends of a process count as a crash. What follows from two is in scrub.slow.test.ts.
import fs from "node:fs";
import { expect, test } from "vitest";
import { useOwnFolders } from "../../support/processes/own-folder.ts";
import { runApplication } from "../embedded/applications.ts";

useOwnFolders();

test.each(["", "process.exit(0);"])("an end without `close` leaves no record of its start: %j", async (end) => {
  const file = await runApplication(
    `import { realpathSync } from "node:fs";
     await open();
     console.log(realpathSync("data/up/A/table/starts"));
     ${end}`,
  );
  expect(file).toMatch(/starts$/);
  expect(fs.existsSync(file)).toBe(false);
});
