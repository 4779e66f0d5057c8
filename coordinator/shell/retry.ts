// Long commands go on if the leader changes.
import { KvError } from "../../shared/errors.ts";
import type { ShellContext } from "./command.ts";
import { InterruptedError } from "./failure.ts";

/** A new leader is there after a second or two, and on a busy machine after ten. */
const ATTEMPTS_MAX = 10;
const PAUSE_MS = 1_000;

/**
 * Asks again as long as waiting may help. So the request must do no harm if it is carried out
 * twice.
 * @param ask Gets the number of the attempt, from 1
 */
export async function persist<Answer>(
  context: ShellContext,
  ask: (attempt: number) => Promise<Answer>,
): Promise<Answer> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await ask(attempt);
    } catch (error) {
      if (!(error instanceof KvError) || !error.retryable || attempt === ATTEMPTS_MAX) throw error;
      await context.pause(PAUSE_MS);
      if (context.isCancelled) throw new InterruptedError();
    }
  }
}
