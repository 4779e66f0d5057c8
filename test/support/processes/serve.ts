// A coordinator as a process, for tests that put a cluster together by hand.
import { PATIENT_FLAGS } from "../patient.ts";
import { freePort } from "../ports.ts";

/** The arguments of `./runtime` for one without HTTP, on a port of its own. */
export async function serveArguments(...more: readonly string[]): Promise<string[]> {
  return ["serve", "--no-http", "--port", String(await freePort()), ...PATIENT_FLAGS, ...more];
}
