// How long `connect` waits, and when a refused token ends the wait.
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../../../shared/client/client.ts";
import { CLIENT_INTERNALS } from "../../../../shared/client/requests/client-internals.ts";
import { WRONG_TOKEN } from "../../../../shared/net/auth.ts";
import { ADMIN, Team } from "../../../coordinator/applications/team.ts";
import { PATIENT } from "../../../support/patient.ts";
import { soon } from "../../../support/polling.ts";
import { FakeServer } from "../fake-server.ts";

async function server(hello: object): Promise<FakeServer> {
  const fake = await FakeServer.start();
  fake.hello = { ...fake.hello, ...hello };
  onTestFinished(() => fake.stop());
  return fake;
}

test.each([Infinity, 2 ** 40])(
  "with a connectTimeoutMs of %d, it outwaits timeoutMs, which operations keep",
  async (connectTimeoutMs) => {
    const late = await server({ role: "waiting" });
    const connecting = connect(late.address, { timeoutMs: 1, connectTimeoutMs });
    await soon(() => expect(late.connections).toBeGreaterThan(2));
    late.hello = { ...late.hello, role: "leader" };
    late.script = () => {};
    await using kv = await connecting;
    await expect(kv.put("a", "1")).rejects.toMatchObject({ retryable: true });
  },
);

test("only with connectTimeoutMs, it waits until a new cluster has its first node", async () => {
  const empty = await server({ role: "new", cluster: null, epoch: 0 });
  await (await connect(empty.address, PATIENT)).close();
  const connecting = connect(empty.address, { connectTimeoutMs: Infinity });
  await soon(() => expect(empty.connections).toBeGreaterThan(2));
  empty.hello = { ...empty.hello, role: "leader", epoch: 1 };
  await (await connecting).close();
});

test("connectTimeoutMs can be shorter than timeoutMs, and a signal ends any wait", async () => {
  const { address } = await server({ role: "waiting" });
  await expect(connect(address, { ...PATIENT, connectTimeoutMs: 20 })).rejects.toThrow("searched for 20 ms");
  const options = { connectTimeoutMs: Infinity, signal: AbortSignal.timeout(20) };
  await expect(connect(address, options)).rejects.toMatchObject({ code: "CANCELLED" });
});

test.each([0, -1, NaN, "5000", null])("a connectTimeoutMs of %j is refused", async (connectTimeoutMs) => {
  await expect(connect("127.0.0.1:1", { connectTimeoutMs } as never)).rejects.toThrow("connectTimeoutMs must be");
});

test("a missing or wrong token is UNAUTHORIZED, however long connect would wait", async () => {
  const team = await Team.start({ hasAdminToken: true });
  onTestFinished(() => team.close());
  for (const address of [team.address, team.nodeAddress])
    for (const token of [undefined, `not-${ADMIN}`])
      await expect(connect(address, { token, connectTimeoutMs: Infinity })).rejects.toMatchObject({
        code: "UNAUTHORIZED",
        retryable: false,
      });
});

test("once it was accepted, a client's operations and a new live map still report a wrong token", async () => {
  const leader = await server({});
  await using kv = await connect(leader.address, PATIENT);
  leader.hello = {
    ...leader.hello,
    status: "error",
    code: "UNAUTHORIZED",
    message: WRONG_TOKEN,
    reason: "wrong-token",
  };
  const refusal = { code: "UNAUTHORIZED", retryable: false, details: { wasAccepted: true } };
  await expect(kv.live()).rejects.toMatchObject(refusal);
  CLIENT_INTERNALS.get(kv)?.finder.session?.abandon("the leader restarts");
  await expect(kv.put("a", "1")).rejects.toMatchObject(refusal);
  await expect(kv.lock("a")).rejects.toMatchObject(refusal);
});

test("while tokens are rotated, the refusal of one process does not end the search", async () => {
  const behind = await server({ status: "error", code: "UNAUTHORIZED", message: WRONG_TOKEN, reason: "wrong-token" });
  const standby = await server({ role: "standby" });
  const connecting = connect([behind.address, standby.address], PATIENT);
  await soon(() => expect(behind.connections).toBeGreaterThan(2));
  standby.hello = { ...standby.hello, role: "leader" };
  await (await connecting).close();
});
