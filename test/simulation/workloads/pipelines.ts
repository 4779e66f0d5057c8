// Clients that pipeline several operations on one key. The library promises that they take effect
// in order, also when it has to retry some of them.
import type { KvClient } from "../../../shared/client/client.ts";
import type { OperationMessage } from "../../../shared/client/requests/retry.ts";
import { KvError } from "../../../shared/errors.ts";
import { parsePair } from "../../../shared/model/record.ts";
import type { Application, ApplicationContext } from "./application.ts";
import type { Answered } from "./client.ts";
import { disorderIn } from "./clients.ts";
import type { Observation } from "../checkers/history.ts";
import { between, chance, pick, type Random } from "../world/random.ts";

const LENGTH_MAX = 5;

type Sent = Answered<OperationMessage> & { readonly value: unknown };
type Asked =
  | { readonly op: "get"; readonly key: string }
  | { readonly op: "put"; readonly key: string; readonly value: string };

export class Pipelines implements Application {
  readonly keys = [];
  violation: string | undefined;
  readonly #context: ApplicationContext;
  #values = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
  }

  begin(kv: KvClient, number: number, random: Random): () => Promise<void> {
    return async () => {
      const { sharedKeys } = this.#context;
      const key = pick(random, sharedKeys) ?? "";
      const length = between(random, 2, LENGTH_MAX);
      const sent = Array.from({ length }, () =>
        chance(random, 0.5) ? this.#get(kv, number, key) : this.#put(kv, number, key),
      );
      const answered = await Promise.all(sent); // `??=` would test before it, and erase a violation
      this.violation ??= disorderIn(withVersionsRead(answered));
    };
  }

  #get(kv: KvClient, client: number, key: string): Promise<Sent> {
    const found = kv.get(key).then((entry) => entry && { value: entry.text(), version: entry.version });
    return this.#record(client, { op: "get", key }, found);
  }

  #put(kv: KvClient, client: number, key: string): Promise<Sent> {
    const value = `p${++this.#values}`;
    const written = kv.put(key, value).then(({ version }) => ({ value, version }));
    return this.#record(client, { op: "put", key, value }, written);
  }

  /** @param found Null: the key is absent. */
  async #record(client: number, message: Asked, found: Promise<Required<Observation> | null>): Promise<Sent> {
    const handle = this.#context.history.invoke({ client, ...message });
    try {
      const result = await found;
      handle.ok({ result: result ?? { value: null } });
      return { message, value: result?.value, version: result ? parsePair(result.version) : undefined };
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      if (message.op === "get" || error.outcome === "failed") handle.failed();
      else handle.unknown();
      return { message, value: message.op === "put" ? message.value : undefined, version: undefined };
    }
  }
}

/** Values are unique, so a get reveals the version of a put whose outcome is unknown. */
function withVersionsRead(pipeline: readonly Sent[]): Sent[] {
  const versions = new Map(pipeline.filter(({ version }) => version).map(({ value, version }) => [value, version]));
  return pipeline.map((sent) => ({ ...sent, version: sent.version ?? versions.get(sent.value) }));
}
