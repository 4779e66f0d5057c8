// The test suite of Keyv 5, with our adapter, and with its Redis adapter on our Redis port.
import * as vitest from "vitest";
import { KeyvStore } from "../../shared/adapters/keyv.ts";
import { HAS_PACKAGES, load } from "./packages.ts";
import { type RedisPort, startPort } from "./port.ts";
import { stopClock } from "./stopped-clock.ts";

interface Client {
  connect(): Promise<Client>;
  close(): Promise<void>;
  setMaxListeners(count: number): void;
}
type Suite = (test: typeof vitest, keyv: unknown, store: () => object) => void;

let port: RedisPort;
let client: Client;

if (HAS_PACKAGES) {
  const { default: suite, keyvIteratorTests } =
    load<Record<"default" | "keyvIteratorTests", Suite>>("@keyv/test-suite");
  const { default: KeyvRedis } = load<{ readonly default: new (client: Client) => object }>("keyv-redis5");
  const { createClient } = load<{ readonly createClient: (options: object) => Client }>("redis");
  const { Keyv } = load<{ readonly Keyv: unknown }>("keyv5");
  vitest.beforeAll(async () => {
    port = await startPort();
    client = await createClient({ url: port.url }).connect();
    client.setMaxListeners(0); // each store listens for errors
  });
  // These wait for keys to expire. The others read a key before its TTL of a second has passed.
  const WAITING = /undefined when expires|expired values/;
  vitest.beforeEach(({ task }) => (WAITING.test(task.name) ? undefined : stopClock()[Symbol.dispose]));
  vitest.afterAll(async () => {
    await client.close();
    await port[Symbol.asyncDispose]();
  });
  vitest.describe("@keyv/redis", () => suite(vitest, Keyv, () => new KeyvRedis(client)));
  vitest.describe("holdfast/keyv", () => {
    suite(vitest, Keyv, () => new KeyvStore(port.kv));
    keyvIteratorTests(vitest, Keyv, () => new KeyvStore(port.kv));
  });
} else vitest.test.skip("the test suite of keyv (test/clients/install installs it)");
