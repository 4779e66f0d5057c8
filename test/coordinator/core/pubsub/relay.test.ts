// The leader keeps applications apart in pub/sub, whatever their connections send.
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { openSession, type Session } from "../../../../shared/client/connection/session.ts";
import { addApp, operatorOf } from "../../redis/apps/shared-port.ts";
import { PATIENT } from "../../../support/patient.ts";

let cluster: TestCluster;
let operator: Session;
const sessions: Session[] = [];

beforeAll(async () => {
  cluster = await startCluster();
  operator = await operatorOf(cluster);
});
afterAll(async () => {
  for (const session of [operator, ...sessions]) await session.close();
  await cluster.close();
});

interface Listener {
  readonly session: Session;
  readonly channels: string[];
  /** Resolves with the error that has ended its `listen`. */
  readonly ended: Promise<unknown>;
}

/** All of them claim to be the same port. */
async function listen(token: string | undefined): Promise<Listener> {
  const session = await openSession(cluster.addresses.join(), { ...PATIENT, credentials: { token } });
  sessions.push(session);
  const channels: string[] = [];
  const ended = session
    .call({ op: "listen", port: "the same" }, ({ messages = [] }) => channels.push(...messages.map(([name]) => name)))
    .catch((error: unknown) => error);
  await session.call({ op: "subscribe", subscriber: 1, name: "*", pattern: true });
  return { session, channels, ended };
}

test("patterns, listings and the names of ports belong to one application", async () => {
  const tokens = [undefined, await addApp(operator, "shop"), await addApp(operator, "blog")];
  const listeners: Listener[] = [];
  for (const token of tokens) listeners.push(await listen(token));
  for (const [index, { session }] of listeners.entries())
    await session.call({ op: "subscribe", subscriber: 1, name: `of ${index}` });
  for (const [index, { session }] of listeners.entries()) {
    expect(await session.call({ op: "publish", messages: [[`of ${index}`, ""]] })).toMatchObject({ receivers: [2] });
    expect(await session.call({ op: "channels" })).toMatchObject({ channels: [`of ${index}`] });
    const counts = tokens.map((_, other) => Number(other === index));
    const channels = tokens.map((_, other) => `of ${other}`);
    expect(await session.call({ op: "subscribers", channels })).toMatchObject({ counts, patterns: 1 });
  }
  for (const { session } of listeners) await session.call({ op: "ping" });
  expect(listeners.map(({ channels }) => channels)).toEqual([["of 0"], ["of 1"], ["of 2"]]);

  await listen(tokens[2]);
  expect(await listeners[2]?.ended).toMatchObject({ message: expect.stringContaining("has connected again") });
  expect(await listeners[1]?.session.call({ op: "channels" })).toMatchObject({ channels: ["of 1"] });
});

test("a read-only token cannot publish", async () => {
  await addApp(operator, "wiki");
  const { token } = await operator.call({ op: "addtoken", app: "wiki", readOnly: true });
  const { session } = await listen(token);
  await expect(session.call({ op: "publish", messages: [["a", ""]] })).rejects.toMatchObject({ code: "FORBIDDEN" });
});
