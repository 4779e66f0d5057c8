// BullMQ's job errors, with its own messages and codes, because workers match on them.

const TEXTS = {
  jobMissing: [-1, (job) => `Missing key for job ${job}.`],
  lockMissing: [-2, (job) => `Missing lock for job ${job}.`],
  notInState: [-3, (job, state) => `Job ${job} is not in the ${state} state.`],
  pendingChildren: [-4, (job) => `Job ${job} has pending dependencies.`],
  parentMissing: [-5, (parent) => `Missing key for parent job ${parent}.`],
  lockTaken: [-6, (job) => `Lock mismatch for job ${job}.`],
  parentTaken: [-7, (parent) => `The parent job ${parent} cannot be replaced.`],
  scheduled: [-8, (job) => `Job ${job} belongs to a job scheduler and cannot be removed directly.`],
  failedChildren: [-9, (job) => `Cannot complete job ${job} because it has at least one failed child.`],
  nextExists: [-10, () => "Cannot create job scheduler iteration - job ID already exists."],
  slotsTaken: [-11, () => "Cannot create job scheduler iteration - current and next time slots already have jobs."],
} as const satisfies Record<string, readonly [code: number, text: (subject: string, state: string) => string]>;

/** @param command BullMQ's name for the operation that failed */
export function jobError(problem: keyof typeof TEXTS, subject: string, command: string, state = "active"): Error {
  const [code, text] = TEXTS[problem] as readonly [number, (subject: string, state: string) => string];
  const where = problem === "lockTaken" ? `Cmd ${command} from ${state}` : command;
  const error = Object.assign(new Error(`${text(subject, state)} ${where}`), { code });
  // BullMQ does not retry a job with this error.
  if (problem === "failedChildren") error.name = "UnrecoverableError";
  return error;
}

export function isJobError(error: unknown): error is Error & { readonly code: number } {
  return error instanceof Error && typeof (error as { code?: unknown }).code === "number";
}
