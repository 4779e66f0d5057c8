// Options for `connect`, `open` and `openSession` in tests that expect every operation to succeed.
// The default timeout is too short for a busy machine, and a slow machine is no fault of Holdfast.
import { DEADLINE_MS_MAX } from "../../shared/limits.ts";

export const PATIENT = { timeoutMs: DEADLINE_MS_MAX } as const;
