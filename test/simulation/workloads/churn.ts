// A partition that is never idle, as a busy queue has it. Its live data stays small: each
// transaction adds a job and a message with a TTL, and the job before is deleted.
//
// It outlives the faults and the other clients, so that the run can check progress under load.
import type { AtomicMessage, OperationMessage } from "../../../shared/client/requests/retries/retry.ts";
import { Client, type Recorded } from "./client.ts";
import { chance, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

const CLIENT = 2_000;
/** Far below the time after which an idle journal is emptied. */
const PAUSE_MS_MAX = 300;
const MESSAGE_TTL_MS = 500;
const TIMEOUT_MS = 1_000;

type Sent = AtomicMessage | OperationMessage;

export class Churn {
  /** Jobs whose put and delete were both acknowledged. None of them may ever return. */
  readonly deleted: string[] = [];
  done = false;
  readonly #client: Client<Sent>;
  /** Jobs whose put was acknowledged, the oldest first. */
  readonly #stored: string[] = [];
  #added = 0;

  constructor(world: World) {
    this.#client = new Client<Sent>(world, CLIENT, Infinity, {
      draw: (random) => ({ message: this.#draw(random), pauseMs: random() * PAUSE_MS_MAX }),
      drawBurst: () => undefined,
      inOrder: () => undefined,
      record: (_client, message) => this.#record(message),
      ended: () => void (this.done = true),
      retryMsMax: TIMEOUT_MS,
      anyCoordinator: false,
    });
  }

  start(): void {
    this.#client.next();
  }

  stop(): void {
    this.#client.stop();
  }

  /** A plain delete leaves the job's transaction in the journal (T9). */
  #draw(random: Random): Sent {
    const key = this.#stored.shift();
    if (key !== undefined && chance(random, 0.3)) return { op: "delete", key, timeoutMs: TIMEOUT_MS };
    const number = ++this.#added;
    const changes = [
      { op: "put", key: `churn~job/${number}`, value: "job" },
      { op: "put", key: `churn~message/${number}`, value: "message", ttlMs: MESSAGE_TTL_MS },
      ...(key === undefined ? [] : [{ op: "delete", key } as const]),
    ] as const;
    return { op: "atomic", changes, timeoutMs: TIMEOUT_MS };
  }

  #record(message: Sent): Recorded {
    const changes = message.op === "atomic" ? (message.changes ?? []) : message.op === "delete" ? [message] : [];
    const ok = (): void => {
      for (const change of changes) {
        if (change.op === "delete") this.deleted.push(change.key);
        else if (change.op === "put" && change.ttlMs === undefined) this.#stored.push(change.key);
      }
    };
    return { ok, failed: () => undefined };
  }
}
