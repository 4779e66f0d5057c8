// Shows the progress of an operation such as addnode, until it ends.
//
// The first Ctrl-C asks whether to cancel the operation. A second one leaves it running in the
// background: the leader runs it, not the shell.

import { KvError } from "../../../shared/errors.ts";
import type { TopologyChange } from "../../../shared/protocol/client-messages.ts";
import type { ProgressAnswer } from "../../../shared/protocol/answers/rebalance.ts";
import type { FollowResult } from "../command.ts";
import { InterruptedError, messageOf } from "../failure.ts";
import { operationMessages, progressText } from "../operations.ts";
import type { CoordinatorConnection } from "./connection.ts";
import type { ShellStreams } from "./streams.ts";

interface FollowOptions {
  readonly streams: ShellStreams;
  readonly call: CoordinatorConnection["call"];
  /** Prints nothing, and does not ask. */
  readonly json: boolean;
  /** Reports progress if the output is not a terminal. */
  readonly progress: (text: string) => void;
}

/** Starts the operation, and returns when it has ended or the user has left it. @throws KvError */
export async function followOperation(
  change: TopologyChange,
  started: readonly string[],
  { streams, call, json, progress }: FollowOptions,
): Promise<FollowResult> {
  const newLines = operationMessages(change.op, started, streams.style);
  let latest: ProgressAnswer | undefined;
  let asking: Promise<void> | undefined;
  let hasLeft = false;
  const print = (lines: readonly string[]): void => {
    if (!json && lines.length > 0) streams.print(lines.join("\n"));
  };

  const progressed = (answer: ProgressAnswer): void => {
    latest = answer;
    if (hasLeft) return;
    print(newLines(answer));
    if (json || asking !== undefined || answer.done || answer.phase === "queued") return;
    if (streams.isTerminal) streams.bar.update(answer);
    else progress(`${answer.command}: ${progressText(answer)}`);
  };

  const run = async (): Promise<FollowResult> => {
    try {
      const last = await call(change, { onProgress: progressed });
      await asking;
      progressed(last);
      if (hasLeft) streams.notify(`Operation ${last.operation} (${last.command}): ${last.phase}.`);
      return { ended: true, answer: last };
    } catch (error) {
      if (hasLeft) streams.notify(`Operation ${latest?.operation ?? ""}: ${messageOf(error)}`);
      throw latest === undefined ? error : asUnknownOutcome(error, latest.operation);
    }
  };

  /** Returns the result if the user leaves. @throws InterruptedError before it has begun */
  const interrupted = async (): Promise<FollowResult | undefined> => {
    hasLeft = latest === undefined;
    if (latest === undefined) throw new InterruptedError();
    const { operation } = latest;
    streams.bar.hide();
    const answer = await streams.ask(`Cancel operation ${operation}? Slots that have already moved stay there. [y/N] `);
    hasLeft = answer === undefined;
    if (hasLeft) return { ended: false, operation };
    if (!isYes(answer)) return undefined;
    print([`Cancelling operation ${operation}...`]);
    // Perhaps it has ended in the meantime. Then its own answer follows.
    await call({ op: "cancel", operation }).catch((error: unknown) =>
      print([`Could not cancel it: ${messageOf(error)}`]),
    );
    return undefined;
  };

  let stopListening = (): void => undefined;
  try {
    return await new Promise<FollowResult>((resolve, reject) => {
      const ask = (): void => {
        asking ??= interrupted()
          .then((left) => left && resolve(left), reject)
          .finally(() => (asking = undefined));
      };
      if (!json || streams.mode === "terminal") stopListening = streams.onInterrupt(ask);
      run().then(resolve, reject);
    });
  } finally {
    stopListening();
    streams.bar.hide();
  }
}

/** After these errors, the operation may still be running. */
const LOSSES: ReadonlySet<string> = new Set(["LOST", "TIMEOUT", "SHUTTING_DOWN", "NOT_LEADER", "NO_LEADER"]);

function asUnknownOutcome(error: unknown, operation: string): unknown {
  if (!(error instanceof KvError) || !LOSSES.has(error.code)) return error;
  return new KvError("LOST", `operation ${operation} may still be running (${error.message})`, error.details);
}

export function isYes(answer: string | undefined): boolean {
  return /^\s*y(es)?\s*$/i.test(answer ?? "");
}
