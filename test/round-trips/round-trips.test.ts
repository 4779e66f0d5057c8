// Shows what loopback hides: how many round trips each public method takes.
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { open } from "../../coordinator/embedded/embedded.ts";
import { PATIENT } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";

const LOADER = new URL("../support/runner/loader/register.mjs", import.meta.url).href;
const COUNT = fileURLToPath(new URL("count.ts", import.meta.url));

test("each call takes the round trips that counts.txt lists", async () => {
  const port = await freePort();
  await using _store = await open(":memory:", { ...PATIENT, port });
  const { stdout } = await promisify(execFile)(process.execPath, ["--import", LOADER, COUNT, `127.0.0.1:${port}`]);
  await expect(stdout).toMatchFileSnapshot("counts.txt");
});
