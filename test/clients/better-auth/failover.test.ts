// Sign-ups and resets on three real nodes, whose leader is killed while they commit.
import { afterAll, expect, test, vi } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { PATIENT } from "../../support/patient.ts";
import { ClusterProcess, closeClusters } from "../../support/processes/cluster-process.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { Application, credentials, times } from "./application.ts";

afterAll(() => closeClusters());

test.skipIf(!HAS_PACKAGES)("in a failover, at most one of 20 sign-ups wins, and of 20 uses of a token", async () => {
  const cluster = await ClusterProcess.start({ coordinators: 2 });
  await using kv = await connect(cluster.addresses, PATIENT);
  const apps = await times(20, () => Application.start(kv));
  const app = await Application.start(kv);
  await app.signUp("bob");
  await app.call("requestPasswordReset", { body: credentials("bob") });
  const reset = (at: number): object => ({ body: { token: app.mails[1], newPassword: `password ${at}` } });

  // All 40 commits are sent together, and the kill follows them.
  const leader = await cluster.leader();
  const transaction = kv.transaction.bind(kv);
  let release = (): void => {};
  const ready = new Promise<void>((resolve) => (release = resolve));
  let runs = 0;
  using _ = vi.spyOn(kv, "transaction").mockImplementation((work) =>
    transaction(async (tx) => {
      const result = await work(tx);
      if (++runs === 40) setImmediate(release);
      await ready;
      return result;
    }),
  );
  const [signUps, resets] = await Promise.all([
    Promise.allSettled(apps.map((one) => one.signUp("ann"))),
    Promise.allSettled(apps.map((one, at) => one.call("resetPassword", reset(at)))),
    ready.then(() => new Promise(setImmediate)).then(() => cluster.killCoordinator(leader)),
  ]);

  const winnersOf = (all: PromiseSettledResult<unknown>[]): number[] =>
    all.flatMap(({ status }, at) => (status === "fulfilled" ? [at] : []));
  console.log(`winners: ${winnersOf(signUps).length} sign-up, ${winnersOf(resets).length} reset`);
  for (const results of [signUps, resets]) expect(winnersOf(results).length).toBeLessThanOrEqual(1);
  expect(apps.flatMap(({ mails }) => mails)).toHaveLength(winnersOf(signUps).length);
  for (const at of winnersOf(resets)) await app.signIn("bob", { password: `password ${at}` });
  // Whatever the outcome was, it has left no user without a password.
  await app.call("signUpEmail", { body: credentials("ann"), asResponse: true });
  await app.signIn("ann");
  expect([await app.count("user"), await app.count("account")]).toEqual([2, 2]);
});
