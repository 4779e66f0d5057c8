// The shipped three machines on one core, under steady calls. All timeouts are patient, and the
// pauses are only printed. simulation/failover-errors.slow.test.ts judges the default timeouts, and
// simulation/closed-journals.slow.test.ts counts the work of a handover.
import { expect, onTestFinished } from "vitest";
import { RedisServer } from "../../coordinator/redis/server.ts";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { parseAddress } from "../../shared/model/address.ts";
import { TokenSet } from "../../shared/net/auth.ts";
import { libraryOf } from "../bench/systems/library.ts";
import { type Caller, EVERYDAY_CALLS } from "../simulation/workloads/everyday-calls.ts";
import { Authority } from "../support/certificates.ts";
import { redisCounter, type Report, restCounter, SteadyCalls } from "../support/load/steady-calls.ts";
import { longTest } from "../support/long.ts";
import { PATIENT } from "../support/patient.ts";
import { type Machine, Machines, TOKEN, unitsOf } from "../support/processes/machines.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../support/processes/release.ts";

const KINDS = [
  "get",
  "put of an own key",
  "increment of a hot key",
  "insert",
  "update of a hot record",
  "transaction with a put and a counter",
];
/** How long a machine is off. */
const BOOT_ROUNDS = 10;

useOwnFolders();

async function libraryCallers(kv: KvClient): Promise<Record<string, Caller>> {
  const callers: Record<string, Caller> = { scan: { call: () => kv.scanPage({ prefix: "orders~" }) } };
  for (const kind of KINDS) callers[kind] = await EVERYDAY_CALLS[kind]!(kv.prefix(`${kind}:`), 0);
  return callers;
}

/** `./runtime redis` gives each operation only ten seconds. @returns its port */
async function startPatientRedis({ coordinators, tls }: Machines): Promise<number> {
  const credentials = { token: TOKEN, tls };
  const kv = await connect(coordinators, { ...PATIENT, ...credentials });
  const security = { credentials, tokens: new TokenSet({ admin: [TOKEN], read: [] }), insecure: false };
  const server = await RedisServer.start({ host: "127.0.0.1", port: 0, kv, security, log: console.warn });
  onTestFinished(() => server.stop().then(() => kv.close()));
  return parseAddress(server.address).port;
}

function printed(event: string, { calls, longestMs, errors }: Report): readonly string[] {
  console.log(`${event}: ${errors.length} of ${calls} calls failed, and the longest took ${longestMs} ms`);
  return errors;
}

longTest("no call fails while each machine reboots, or when the leader's machine dies", async () => {
  using authority = new Authority();
  const machines = await Machines.start(folder, authority);
  const redisPort = await startPatientRedis(machines);
  const credentials = { token: TOKEN, tls: machines.tls };
  await using kv = await connect(machines.coordinators, { ...PATIENT, ...credentials });
  await using lock = await kv.lock("held", { ttlMs: PATIENT.timeoutMs });
  const rest = { ...credentials, port: machines.portOf("http") };
  await using calls = new SteadyCalls({
    ...(await libraryCallers(kv)),
    REST: restCounter(rest),
    Redis: redisCounter({ ...credentials, port: redisPort }),
  });

  const restart = async (event: string, machine: Machine, stop: () => Promise<unknown>): Promise<Machine> => {
    rest.port = machines.portOf("http", machine === 2 ? 1 : 2);
    await calls.afterRounds(BOOT_ROUNDS);
    expect((await calls.report()).errors).toEqual([]);
    const before = await machines.status();
    await stop();
    await calls.afterRounds(BOOT_ROUNDS);
    await Promise.all(unitsOf(machine).map((unit) => machines.start(machine, unit)));
    const leader = await machines.wait();
    expect(printed(`${event} of db${machine}`, await calls.report())).toEqual([]);
    const hasLed = before.leader?.address === machines.coordinators[machine - 1];
    expect((await machines.status()).epoch - before.epoch, "elections").toBe(hasLed ? 1 : 0);
    return leader;
  };

  let leader: Machine = 1;
  for (const machine of [1, 2, 3] as const)
    leader = await restart("reboot", machine, async () => {
      for (const unit of unitsOf(machine).toReversed()) await machines.stop(machine, unit);
    });
  await restart("kill", leader, () =>
    Promise.all(unitsOf(leader).map((unit) => machines.stop(leader, unit, "SIGKILL"))),
  );
  expect([await calls.stop(), lock.signal.aborted]).toEqual([[], false]);
});

longTest("the rolling upgrade from the previous release fails no call of a new client", async ({ skip }) => {
  skip(!hasReleases());
  using authority = new Authority();
  const release = buildRelease(PREVIOUS_RELEASE);
  const machines = await Machines.start(folder, authority, release);
  const credentials = { token: TOKEN, tls: machines.tls };
  await using kv = await connect(machines.coordinators, { ...PATIENT, ...credentials });
  await using old = await (
    await libraryOf(".", release)
  ).connect(machines.coordinators, { ...PATIENT, ...credentials });
  await using calls = new SteadyCalls(await libraryCallers(kv));
  await using oldCalls = new SteadyCalls(await libraryCallers(old.prefix("old:")));

  machines.build = undefined;
  // In this order, an old leader hands over to a new standby. The last step does the opposite.
  for (const machine of [3, 2, 1] as const)
    for (const unit of unitsOf(machine)) {
      await machines.stop(machine, unit);
      await machines.start(machine, unit);
      await machines.wait();
    }
  printed("old client", await oldCalls.report());
  expect(printed("new client", await calls.report())).toEqual([]);

  machines.build = release;
  await machines.stop(1, "coordinator");
  await machines.start(1, "coordinator");
  await machines.stop(await machines.wait(), "coordinator");
  await calls.afterRounds(BOOT_ROUNDS);
  expect(await calls.stop()).toEqual([]);
});
