// Keeps the workers of job queues from taking jobs, unless the port has `--blocking-pops`.
//
// A worker takes a job out of one container, and then adds it to another, such as its set of
// retries. It does not expect that write to fail, so a full container loses the job. Celery,
// Sidekiq and Bull all begin with a blocking pop, so that is what we refuse. Within MULTI or a
// script, a pop does not block, and no worker waits that way.
import { RedisError } from "./resp.ts";

/**
 * The SHA-1 of the script with which Sidekiq takes a due job, in its versions 6 and 7. Its process
 * survives refused pops, so it would move such jobs into a queue that only grows. Once that is
 * full, it would lose them.
 */
const SIDEKIQ_SCHEDULERS: ReadonlySet<string> = new Set([
  "f4a8a5467f9f4697a26fdfb839476b9ee52e897c",
  "000a4c2f82df69db1780053377a2c9b0741570e0",
]);

const REASON_AND_ADVICE =
  "because Celery, Sidekiq and Bull lose or repeat jobs at this server's size limit for a list or set. " +
  "Keep their queues on Redis, or use BullMQ with holdfast/bullmq. " +
  "For a queue of your own, start the port with --blocking-pops";

interface Port {
  readonly allowsBlockingPops: boolean;
}

/** @throws RedisError */
export function checkBlockingPop({ allowsBlockingPops }: Port): void {
  if (!allowsBlockingPops) throw new RedisError(`NOPERM blocking pops are refused, ${REASON_AND_ADVICE}`);
}

/** @throws RedisError if the script would take a job */
export function checkScript(sha: string, { allowsBlockingPops }: Port): void {
  if (!allowsBlockingPops && SIDEKIQ_SCHEDULERS.has(sha))
    throw new RedisError(`NOPERM Sidekiq's scheduler is refused, ${REASON_AND_ADVICE}`);
}
