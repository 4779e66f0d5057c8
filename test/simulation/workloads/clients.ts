// The single-key workload. Clients read and write a few keys over connections that break, and
// record every response in one history for the linearizability checker. operations.ts generates the
// requests.
import type { KvError } from "../../../shared/errors.ts";
import type { OperationMessage } from "../../../shared/client/requests/retries/retry.ts";
import type { Level } from "../../../shared/protocol/operations.ts";
import { compare, format, type Version } from "../../../shared/model/record.ts";
import { type Answered, Client, type Recorded } from "./client.ts";
import { HistoryRecorder, type OperationHandle } from "../checkers/history.ts";
import { invocationOf, OperationGenerator, type OperationMix } from "./operations.ts";
import type { Message } from "../world/network.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

export interface ClientPlan extends OperationMix {
  readonly clients: number;
  /** Operations per client. */
  readonly operations: number;
  /** Longest pause between two operations of a client, ms. */
  readonly pauseMsMax: number;
  /** Chance of the level `all`. The other operations have the level `quorum`. */
  readonly levelAll: number;
  /** How long a client retries. Default: a quarter of what C8 allows. */
  readonly retryMsMax?: number;
  /** Each operation gets one of these. */
  readonly timeoutsMs?: readonly number[];
  /** Whether clients connect to any coordinator, and not only to the one that leads. */
  readonly anyCoordinator?: boolean;
  /** Chance that a client sends several operations on one key at once. */
  readonly bursts?: number;
}

const TIMEOUTS_MS: readonly number[] = [300, 1_000, 2_000, 2_000];
/** Writes are retried for no longer than this (C8). */
const RETRY_MS_MAX = 60_000;
const BURST_MAX = 8;

/** All clients of a run, and their common history. */
export class Clients {
  readonly history: HistoryRecorder;
  readonly #world: World;
  readonly #plan: ClientPlan;
  readonly #generator: OperationGenerator;
  #running = 0;
  acknowledged = 0;
  unknown = 0;
  /** A description of the first operations that were executed out of order. */
  disorder: string | undefined;

  constructor(world: World, plan: ClientPlan) {
    this.#world = world;
    this.#plan = plan;
    this.#generator = new OperationGenerator(plan);
    this.history = new HistoryRecorder({ now: () => Math.round(world.timers.now * 1e6) });
  }

  start(): void {
    for (let number = 1; number <= this.#plan.clients; number++) {
      this.#running++;
      new Client<OperationMessage>(this.#world, number, this.#plan.operations, {
        draw: (random) => this.draw(random),
        drawBurst: (random) => this.#drawBurst(random),
        inOrder: (burst) => (this.disorder ??= disorderIn(burst)),
        record: (client, message) => this.record(client, message),
        ended: () => void this.#running--,
        retryMsMax: this.#plan.retryMsMax ?? RETRY_MS_MAX / 4,
        anyCoordinator: this.#plan.anyCoordinator === true,
      }).next();
    }
  }

  get done(): boolean {
    return this.#running === 0;
  }

  /** @param only The key. Default: any. */
  draw(random: Random, only?: string): { readonly message: OperationMessage; readonly pauseMs: number } {
    const { keys, pauseMsMax, levelAll } = this.#plan;
    const key = only ?? pick(random, keys) ?? "k";
    const timeoutMs = pick(random, this.#plan.timeoutsMs ?? TIMEOUTS_MS) ?? 0;
    const level: Level = chance(random, levelAll) ? "all" : "quorum";
    return { message: this.#generator.draw(random, key, level, timeoutMs), pauseMs: random() * pauseMsMax };
  }

  /** Several operations on one key, to be sent at once. Undefined: the client sends only one. */
  #drawBurst(random: Random): readonly OperationMessage[] | undefined {
    const { bursts, keys } = this.#plan;
    if (bursts === undefined || !chance(random, bursts)) return undefined;
    const key = pick(random, keys) ?? "k";
    return Array.from({ length: between(random, 2, BURST_MAX) }, () => this.draw(random, key).message);
  }

  /** Call this before the request is sent. */
  record(client: number, message: OperationMessage): Recorded {
    const handle = this.history.invoke({ client, ...invocationOf(message, this.#plan) });
    // The value that a write replaces counts as a read of its own, during the write.
    const reads = (message.op === "put" || message.op === "delete") && message.previous === true;
    const read = reads ? this.history.invoke({ client, op: "get", key: message.key, isImplied: true }) : undefined;
    return {
      ok: (answer) => {
        read?.ok({ result: { value: answer["previous"] === null ? null : text(answer["previous"]) } });
        this.#ok(handle, message, answer);
      },
      failed: (error) => {
        read?.failed();
        this.#failed(handle, message, error);
      },
    };
  }

  #ok(handle: OperationHandle, message: OperationMessage, answer: Message): void {
    this.acknowledged++;
    const version = typeof answer["version"] === "string" ? answer["version"] : undefined;
    const shown = (value: unknown): { readonly value: string; readonly version?: string } => ({
      value: text(value),
      ...(version !== undefined && { version }),
    });
    const deleted = { value: null, ...(version !== undefined && { version }) };
    switch (message.op) {
      case "get":
        if (answer["value"] === null) return handle.ok({ result: { value: null } });
        this.#generator.show(message.key, version, text(answer["value"]));
        return handle.ok({ result: shown(answer["value"]) });
      case "put":
        this.#generator.show(message.key, version, text(message.value));
        return handle.ok({ result: shown(message.value) });
      case "append":
        this.#generator.show(message.key, version);
        return handle.ok({ result: shown(message.value) });
      case "increment":
        // "0" means that the counter is absent: every increment adds at least 1.
        if (answer["applied"] === false)
          return handle.failed({
            conditionMet: false,
            result: answer["value"] === "0" ? { value: null } : { value: text(answer["value"]) },
          });
        this.#generator.show(message.key, version, text(answer["value"]));
        return handle.ok({ result: shown(answer["value"]) });
      case "expire":
        if (message.expiresAt !== undefined) return handle.ok({ found: true, result: deleted });
        return handle.ok("previous" in answer ? { result: shown(answer["previous"]) } : { found: true });
      case "delete":
      case "scan":
        return handle.ok({ result: deleted, ...(typeof answer["found"] === "boolean" && { found: answer["found"] }) });
    }
  }

  #failed(handle: OperationHandle, message: OperationMessage, error: KvError): void {
    if (error.code === "NOT_FOUND") {
      if (message.op === "delete" || (message.op === "expire" && message.expiresAt !== undefined))
        handle.ok({ found: false });
      else handle.ok({ result: { value: null } });
      return;
    }
    if (error.code === "CONDITION_FAILED") return handle.failed({ conditionMet: false });
    if (message.op === "get" || error.outcome !== "unknown") return handle.failed();
    this.unknown++;
    handle.unknown();
  }
}

/**
 * Operations of one connection on one key keep their order (C3), so a later answer never shows an
 * older version.
 * @returns the violation
 */
export function disorderIn(burst: readonly Answered<OperationMessage>[]): string | undefined {
  const shown = burst.filter(({ version }) => version);
  for (const [index, { message, version }] of shown.entries()) {
    const later = shown.slice(index + 1).find((other) => {
      const order = compare(version as Version, other.version as Version);
      if (message.op === "get" && other.message.op === "get") return false;
      return other.message.op === "get" ? order > 0 : order >= 0;
    });
    if (!later) continue;
    const results = burst.map((one) => `${one.message.op} -> ${one.version ? format(one.version) : "nothing"}`);
    return `C3: operations of one connection on one key changed their order: ${results.join(", ")}`;
  }
  return undefined;
}

function text(value: unknown): string {
  return typeof value === "string" ? value : "";
}
