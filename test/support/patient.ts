// Timeouts for tests that expect every operation to succeed, however slow the machine is. Only a
// test of a hang or a partition has the defaults.
import { DEADLINE_MS_MAX, ELECTION_TIMEOUT_MS_MAX, ELECTION_TIMEOUT_MS_MIN } from "../../shared/limits.ts";

/** Options for `connect`, `open` and `openSession`. */
export const PATIENT = { timeoutMs: DEADLINE_MS_MAX } as const;
/** Options for `connect`, if only the client's operations should have a short timeout. */
export const PATIENT_CONNECT = { connectTimeoutMs: DEADLINE_MS_MAX } as const;

export const ELECTION_TIMEOUT_MS = ELECTION_TIMEOUT_MS_MAX;
/** Arguments for `serve`, `up` and a coordinator with a shell. */
export const PATIENT_FLAGS = ["--election-timeout", String(ELECTION_TIMEOUT_MS)] as const;

/** Options for a cluster in which a process hangs, and has to be given up. */
export const IMPATIENT = { electionTimeoutMs: ELECTION_TIMEOUT_MS_MIN } as const;

/** A program of the README, with `PATIENT` in its call of `open` or `connect`. */
export function madePatient(program: string): string {
  const options = JSON.stringify(PATIENT);
  return program
    .replace('open("./data")', `open("./data", ${options})`)
    .replace('open("./data", { shared: true })', `open("./data", { shared: true, ...${options} })`)
    .replace("await connect()", `await connect(${options})`);
}
