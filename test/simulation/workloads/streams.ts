// Clients that add to two streams, and read both (S1 to S4). Checks that there is one order without
// gaps, that every confirmed message is in it once and no failed one, and that readers catch up.
import type { KvClient } from "../../../shared/client/client.ts";
import { headKey, messageKey } from "../../../shared/model/stream.ts";
import { CLIENT_INTERNALS } from "../../../shared/client/requests/client-internals.ts";
import { isFinal } from "../../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../../shared/errors.ts";
import { type Application, type ApplicationContext, sleep } from "./application.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

const STREAMS = ["chat", "orders"] as const;
/** Each atomic commit adds one to it, and a message to both streams. */
const COUNTER = "commits";
const ADDS_PER_ROUND_MAX = 3;
const MESSAGES_MAX = 100;
const CATCHES_UP = 0.3;
const POLL_MS = 50;

type Name = (typeof STREAMS)[number];

interface Sent {
  readonly client: number;
  readonly streams: readonly Name[];
  /** In each of its streams, it must come after this id, which was confirmed before it was sent. */
  readonly after: Readonly<Record<Name, number>>;
  outcome: "ok" | "failed" | "unknown";
  id?: number;
}

export class StreamUsers implements Application {
  readonly keys = [COUNTER, ...STREAMS.flatMap((name) => [headKey(name), ...messageKeys(name)])];
  violation: string | undefined;
  readonly #world: World;
  /** By the text of the message. */
  readonly #sent = new Map<string, Sent>();
  readonly #confirmed = { chat: 0, orders: 0 };
  readonly #received: { readonly name: Name; readonly id: number; readonly text: unknown }[] = [];

  constructor({ world }: ApplicationContext) {
    this.#world = world;
  }

  begin(kv: KvClient, client: number, random: Random): () => Promise<void> {
    const positions = { chat: 0, orders: 0 };
    for (const name of STREAMS) void this.#read(kv, client, name, positions);
    return async () => {
      const count = between(random, 1, ADDS_PER_ROUND_MAX);
      await Promise.all(Array.from({ length: count }, () => this.#add(kv, client, random)));
      if (!chance(random, CATCHES_UP)) return;
      const wanted = { ...this.#confirmed };
      while (this.violation === undefined && STREAMS.some((name) => positions[name] < wanted[name]))
        await sleep(POLL_MS);
    };
  }

  async #read(kv: KvClient, client: number, name: Name, positions: Record<Name, number>): Promise<void> {
    try {
      for await (const { id, value } of kv.stream(name).read({ after: 0 })) {
        if (id !== positions[name] + 1) throw new Error(`got message ${id} after ${positions[name]}`);
        positions[name] = id;
        this.#received.push({ name, id, text: value });
      }
    } catch (error) {
      this.violation ??= `S4: client ${client} reads ${name}: ${String(error)}`;
    }
  }

  async #add(kv: KvClient, client: number, random: Random): Promise<void> {
    const text = `${client}/${this.#sent.size}`;
    const name = pick(random, STREAMS) as Name;
    const isAtomic = chance(random, 0.3);
    const streams = isAtomic ? STREAMS : [name];
    const sent: Sent = { client, streams, after: { ...this.#confirmed }, outcome: "unknown" };
    this.#sent.set(text, sent);
    const signal = chance(random, 0.1) ? abortedAfter(random() * 50) : undefined;
    const sentAtMs = this.#world.timers.now;
    try {
      if (isAtomic) {
        const atomic = kv.atomic().increment(COUNTER);
        for (const each of STREAMS) atomic.add(kv.stream(each), text);
        await atomic.commit({ signal });
      } else {
        ({ id: sent.id } = await kv.stream(name).add(text, { signal }));
        this.#confirmed[name] = Math.max(this.#confirmed[name], sent.id);
      }
      sent.outcome = "ok";
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      if (error.code === "CONDITION_FAILED") this.violation ??= `S2: contention has failed the add of ${text}`;
      if (["BAD_REQUEST", "NOT_A_NUMBER"].includes(error.code))
        this.violation ??= `the add of ${text} has mistaken a key of the stream: ${error.message}`;
      // S3: in a stream that is still new, waiting would not help.
      const gaveUp = !isFinal(error) && (error.outcome === "unknown" || error.details["last"] !== undefined);
      const isEarly = this.#world.timers.now - sentAtMs < (CLIENT_INTERNALS.get(kv)?.timeoutMs ?? 0) / 2;
      if (gaveUp && isEarly && !signal) this.violation ??= `the add of ${text} gave up early: ${error.message}`;
      sent.outcome = error.outcome;
    }
    this.#world.trace(`client ${client} adds ${text} to ${streams.join(", ")}: ${sent.outcome} ${sent.id ?? ""}`);
  }

  judge(valueOf: (key: string) => unknown): string | undefined {
    const logs = { chat: logOf("chat", valueOf), orders: logOf("orders", valueOf) };
    for (const name of STREAMS) {
      const wrong = this.#wrongIn(name, logs[name], Number(valueOf(headKey(name)) ?? 0));
      if (wrong !== undefined) return `the stream ${name} [${logs[name].join(" ")}] ${wrong}`;
    }
    const other = this.#received.find(({ name, id, text }) => logs[name][id - 1] !== text);
    if (other) return `a reader got ${String(other.text)} as message ${other.id} of ${other.name}`;
    const commits = STREAMS.map((name) => logs[name].filter((text) => this.#sent.get(text)?.streams === STREAMS));
    const counted = Number(valueOf(COUNTER) ?? 0);
    if (commits.some((texts) => texts.join() !== commits[0]?.join() || texts.length !== counted))
      return `atomic commits are torn: the counter is ${counted}, and the streams have ${commits.join(" and ")}`;
    return undefined;
  }

  #wrongIn(name: Name, log: readonly string[], head: number): string | undefined {
    if (log.length !== head) return `has the head ${head}`;
    if (new Set(log).size !== log.length) return "has a message twice";
    const latest = new Map<number, number>();
    for (const [text, { client, streams, after, outcome, id }] of this.#sent) {
      const found = log.indexOf(text) + 1;
      if (!streams.includes(name) || (found === 0 && outcome !== "ok")) continue;
      if (found === 0) return `lacks ${text}, which was confirmed`;
      if (outcome === "failed") return `has ${text}, which has failed`;
      if (found !== (id ?? found)) return `has ${text} at ${found}, and not at ${id}`;
      if (found <= after[name]) return `has ${text} before a message that was confirmed earlier`;
      if (streams.length > 1) continue;
      if (found < (latest.get(client) ?? 0)) return `has ${text} before an earlier add of its client`;
      latest.set(client, found);
    }
    return undefined;
  }
}

function messageKeys(name: Name, headId = 0): string[] {
  return Array.from({ length: headId + MESSAGES_MAX }, (_, index) => messageKey(name, index + 1));
}

function logOf(name: Name, valueOf: (key: string) => unknown): string[] {
  return messageKeys(name, Number(valueOf(headKey(name)) ?? 0)).flatMap((key) => {
    const value = valueOf(key);
    return typeof value === "string" ? (JSON.parse(value) as { values: string[] }).values : [];
  });
}

/** `AbortSignal.timeout` would run on the real clock. */
function abortedAfter(ms: number): AbortSignal {
  const controller = new AbortController();
  void sleep(ms).then(() => controller.abort());
  return controller.signal;
}
