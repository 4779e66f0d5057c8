// `records` and `restore` on a store of `open` whose application is not running.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { shellOptions } from "../../../coordinator/cli/connect.ts";
import { parseInvocation } from "../../../coordinator/cli/flags.ts";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { runWords } from "../../coordinator/shell/run-shell.ts";
import { PATIENT } from "../../support/patient.ts";
import { freePort } from "../../support/ports.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { useProjects } from "../up/commands.ts";
import { Bank, holdfast, withBank } from "./bank.ts";

useProjects();

/** Without `shared`. */
async function foundBank(ids: readonly string[]): Promise<void> {
  await using kv = await open(path.join(folder, "data"), PATIENT);
  const bank = new Bank(kv);
  await bank.found();
  for (const id of ids) await bank.pay(id);
}

test("records and restore change a stopped store, and close it", async () => {
  await foundBank(["ann"]);
  await holdfast("backup backups");
  await withBank((bank) => bank.pay("bob"));
  await holdfast("restore backups --at now");
  await holdfast("records accounts delete ann");
  expect(await holdfast("records accounts count")).toBe("1\n");
  await holdfast("records accounts restore ann --from backups");
  expect(fs.readdirSync(path.join(folder, "data", "up"))).not.toContain("backup");
  expect(await withBank((bank) => bank.audit())).toEqual(["ann"]);
  await holdfast(`records accounts count --connect 127.0.0.1:${await freePort()}`, 3);
});

test("concurrent commands share a stopped store, whichever ends first", async () => {
  const ids = ["a", "b", "c", "d"];
  await foundBank(ids);
  await Promise.all(ids.map((id) => holdfast(`records accounts delete ${id}`)));
  const withoutProgress = (await holdfast("records accounts check")).replaceAll(/^check: .*\n/gm, "");
  expect(withoutProgress).toBe(
    "Checked 1 record, and found 0 problems.\nNote: no schema has run. To use yours, add --schema <module>#<export>.\n",
  );
});

test("beside a shared application, no dial fails, so the command neither opens the store nor waits", async () => {
  const { flags } = parseInvocation(["--cluster-file", path.join(folder, "data", "up", "cluster.json")]);
  let unanswered = 0;
  const { connect, client } = shellOptions(flags, undefined, async (dial) => {
    unanswered++;
    const session = await dial();
    unanswered--;
    return session;
  });
  await withBank(async (bank) => {
    await bank.found();
    const { status } = await runWords(["records", "accounts", "delete", "first"], {
      connect,
      ...(client && { client }),
    });
    expect([status, unanswered]).toEqual([0, 0]);
  });
});

test("beside an application without shared, the error gives the line to change", async () => {
  await foundBank([]);
  await holdfast("backup backups");
  await using _application = await open(path.join(folder, "data"), PATIENT);
  for (const line of ["records accounts count", "restore backups --at now"]) {
    const printed = await holdfast(line, 3);
    expect(printed).toContain('open("./data", { shared: true })');
    expect(printed).not.toContain("lost store");
  }
});
