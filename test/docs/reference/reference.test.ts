// The generated pages of docs/reference/ are snapshots of the build. This fails if they are stale.
import path from "node:path";
import { beforeAll, expect, test } from "vitest";
import { buildProgram } from "../../support/processes/node-process.ts";
import { ROOT } from "../terminal.ts";
import { apiPages } from "./api.ts";
import { commandsPage } from "./commands.ts";
import { limitsPage } from "./limits.ts";
import { HAS_TYPEDOC } from "./typedoc.ts";

const ADVICE = "To regenerate it: npm test -- docs/reference --update";

async function expectPage(name: string, text: string): Promise<void> {
  const file = path.join(ROOT, "docs", "reference", `${name}.md`);
  await expect(`${text}\n<!-- This page is generated. ${ADVICE} -->\n`).toMatchFileSnapshot(file, ADVICE);
}

beforeAll(() => buildProgram());

test("the reference of the commands is their help", () => expectPage("commands", commandsPage()));

test("the reference of the limits has the constants of the source", () => expectPage("limits", limitsPage()));

test.skipIf(!HAS_TYPEDOC)("the reference of the API has the built declarations", async () => {
  for (const [name, text] of Object.entries(await apiPages())) await expectPage(name, text);
});
