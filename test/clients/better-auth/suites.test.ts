// Better Auth's own suites for adapters: on `open`, and in a long run also on three nodes.
import { describe, test } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { type Adapter, importAdapter, importAuth } from "./application.ts";

/** All but the one for numeric ids. */
const SUITES = ["normal", "transactions", "authFlow", "caseInsensitive", "joins", "uuid"] as const;

type Suites = Record<`${(typeof SUITES)[number]}TestSuite`, () => unknown> & {
  testAdapter(options: object): Promise<{ execute(): void }>;
};

simulateSlots(64);

if (HAS_PACKAGES)
  describe.each(LONG ? ["open", "a cluster"] : ["open"])("on %s", async (place) => {
    const suites = await importAuth<Suites>("@better-auth/test-utils/adapter");
    const { holdfastAdapter } = await importAdapter();
    const cluster: TestCluster | undefined = place === "open" ? undefined : await startCluster({ nodes: 3 });
    const kv: KvClient = await (cluster?.connect() ?? open(":memory:", PATIENT));
    // The suites ask for an adapter before each call, and a new one would prepare its tables.
    const adapters = new WeakMap<object, Adapter>();
    const adapterFor = (options: object): Adapter => {
      if (!adapters.has(options)) adapters.set(options, holdfastAdapter(kv)(options));
      return adapters.get(options)!;
    };
    const run = await suites.testAdapter({
      adapter: () => adapterFor,
      overrideBetterAuthOptions: (options: object) => ({ ...options, telemetry: { enabled: false } }),
      runMigrations: () => kv.deletePrefix("auth."),
      tests: SUITES.map((name) => suites[`${name}TestSuite`]()),
      onFinish: () => (cluster ?? kv).close(),
    });
    run.execute();
  });
else test.skip("the suites of Better Auth (test/clients/install installs them)");
