import { expect, test } from "vitest";
import { STEADY_MS, StopCheck } from "../../../coordinator/shell/stop-check.ts";
import type { Session } from "../../../shared/client/connection/session.ts";
import { KvError } from "../../../shared/errors.ts";
import { TOKEN_REFUSED, unreachedText } from "../../../shared/model/unreachable.ts";
import type { NodeStatus, StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import type { OperationStatus } from "../../../shared/protocol/answers/rebalance.ts";
import { FakeCluster } from "./fake-cluster.ts";
import { type Printed, runWords } from "./run-shell.ts";
import { silent } from "../../../coordinator/diagnosis/survey.ts";

function threeNodes(): FakeCluster {
  const cluster = new FakeCluster();
  for (const [index, id] of ["A", "B", "C"].entries()) cluster.addNode(id, `127.0.0.1:${5001 + index}`);
  return cluster;
}

const HEALTHY: StatusAnswer = { ...threeNodes().status(), standbys: ["127.0.0.1:7402"] };

function withA(facts: Partial<NodeStatus>): StatusAnswer {
  return { ...HEALTHY, nodes: HEALTHY.nodes.map((node) => (node.id === "A" ? { ...node, ...facts } : node)) };
}

/** The verdict after each answer. They are `STEADY_MS` apart. */
function mayStop(...answers: StatusAnswer[]): boolean[] {
  const check = new StopCheck();
  return answers.map((answer, index) => check.judge(answer, [undefined], index * STEADY_MS).mayStop);
}

test.each<[string, Partial<StatusAnswer>]>([
  ["there is no leader", { role: "waiting", rf: 0 }],
  ["node A does not answer", withA({ keys: null })],
  ["cannot reach node A (token)", withA({ keys: null, unreachable: "token", problem: "cannot reach node A (token)" })],
  ["node A could not restart: key.pem", { secretProblems: [{ holder: "node A", problem: "key.pem" }] }],
  ["node A is joining", withA({ state: "joining" })],
  ["node A is damaged", withA({ damage: "a page" })],
  ["the disk of node A is full", withA({ diskFull: true })],
  ["setreplica 3 has not ended", { operations: [{ command: "setreplica 3" } as OperationStatus] }],
  ["there are fewer than three copies of 1 slot", { slotsByLiveCopies: [0, 0, 1, 63] }],
  ["there are fewer than three voters", { voters: HEALTHY.voters.slice(2) }],
  ["voter D does not answer", { voters: [...HEALTHY.voters, { id: "D", address: "d:1", answers: false }] }],
  ["etcd is unavailable", { voters: [], stateAt: { place: "etcd", answers: false } }],
])("the wait begins again if %s", (obstacle, facts) => {
  const answer = { ...HEALTHY, ...facts };
  expect(new StopCheck().judge(answer, [undefined], 0).obstacles).toEqual([{ fact: obstacle }]);
  expect(mayStop(HEALTHY, answer, HEALTHY, HEALTHY)).toEqual([false, false, false, true]);
});

test("the wait begins again under a new leader", () => {
  const next = { ...HEALTHY, epoch: HEALTHY.epoch + 1 };
  expect(mayStop(HEALTHY, next, next)).toEqual([false, false, true]);
});

test("with etcd, a cluster needs no voters", () => {
  const answer = { ...HEALTHY, voters: [], stateAt: { place: "etcd", answers: true } };
  expect(mayStop(answer, answer)).toEqual([false, true]);
});

test("the leader's verdict decides about a node that is always a little behind", () => {
  const answers = [true, true, false].map((catchingUp) => withA({ catchingUp, behindMs: 60_000 }));
  expect(mayStop(...answers)).toEqual([false, false, true]);
});

test.each(["--wait 0", "--wait 86401", "--wait 1.5", "--wait -1", "--wait 5m", "--wait=", "--wait A", "A --wait"])(
  "status %s is refused before any request",
  async (words) => {
    const cluster = threeNodes();
    expect(await runWords(["status", ...words.split(" ")], { cluster })).toMatchObject({ status: 2 });
    expect(cluster.received).toEqual([]);
  },
);

// These wait in real time, so they run concurrently.
test.concurrent("at its limit, the command names what is missing", async () => {
  expect(await runWords(["status", "--wait", "1"], { cluster: threeNodes() })).toEqual({
    status: 3,
    output: "",
    errors: expect.stringContaining("Error: after 1 s, there is no standby; stop nothing, and see `status`\n"),
  });
});

test.concurrent("the command names a missing node beside the missing standby", async () => {
  const cluster = threeNodes();
  cluster.status = () => ({ ...withA({ keys: null }), standbys: [] });
  const { errors } = await runWords(["status", "--wait", "1"], { cluster });
  expect(errors).toContain("after 1 s, there is no standby, and node A does not answer;");
});

function disposable(session: Session): Session {
  return Object.assign(session, { [Symbol.asyncDispose]: () => session.close() });
}

/** Runs the wait on a healthy cluster, whose standby answers `reach` in this way. */
async function waitWith(reach: () => Promise<object>): Promise<Printed> {
  const [cluster, standby] = [threeNodes(), new FakeCluster()];
  cluster.status = () => ({ ...HEALTHY, certificateProblem: "it expires in 3 days" });
  standby.override = reach;
  const connect = async (address?: string): Promise<Session> => {
    if (cluster.nodes.some((node) => node.address === address)) throw new KvError("NODE_UNREACHABLE", "a firewall");
    if (address !== "127.0.0.1:7402") return cluster.session(address);
    const session = standby.session(address);
    Object.assign(session.hello, { role: "standby" });
    return disposable(session);
  };
  return await runWords(["status", "--wait", "1"], { connect });
}

test.concurrent("a standby that cannot reach a node is an obstacle", async () => {
  const { errors } = await waitWith(() => Promise.resolve({ obstacles: ["cannot reach node A"] }));
  expect(errors).toContain("after 1 s, standby 127.0.0.1:7402 cannot reach node A; stop nothing");
});

test.concurrent("the error gives each advice once, and the progress none", async () => {
  const cluster = threeNodes();
  const nodes = HEALTHY.nodes.slice(0, 2).map((node) => {
    const problem = unreachedText([{ who: `node ${node.id}`, address: node.address, ...TOKEN_REFUSED }]);
    return { ...node, keys: null, unreachable: "token" as const, problem };
  });
  const subject = nodes.map(({ id, address }) => ({ id, address, found: silent(TOKEN_REFUSED) }));
  const problems = [{ kind: "node missing", subject, severity: "degraded", steps: [] }] as const;
  cluster.status = () => ({ ...HEALTHY, nodes, problems });
  const connect = (address?: string): Promise<Session> => {
    const session = cluster.session(address);
    if (address === "127.0.0.1:7402") Object.assign(session.hello, { role: "standby" });
    return Promise.resolve(disposable(session));
  };
  const { errors } = await runWords(["status", "--wait", "4"], { connect });
  const lines = errors.trimEnd().split("\n");
  expect(lines.pop()).toBe(
    "Error: after 4 s, cannot reach node A at 127.0.0.1:5001 (token): it refuses our token; give both the same " +
      "token file, and cannot reach node B at 127.0.0.1:5002 (token); stop nothing, and see `status`",
  );
  for (const line of lines) expect(line).toBe("Waiting: cannot reach node A at 127.0.0.1:5001 (token) (and 1 more)");
});

test.concurrent.each<[string, () => Promise<Session>]>([
  [" refuses this token", () => Promise.reject(new KvError("UNAUTHORIZED", "wrong token"))],
  [": another CA", () => Promise.reject(new KvError("NODE_UNREACHABLE", "another CA"))],
  [" does not follow this leader", () => Promise.resolve(disposable(new FakeCluster().session()))],
])("the wait says why it does not count a standby:%s", async (reason, connectToStandby) => {
  const cluster = threeNodes();
  cluster.status = () => HEALTHY;
  const connect = async (address?: string): Promise<Session> =>
    address === "127.0.0.1:7402" ? await connectToStandby() : cluster.session(address);
  const { errors } = await runWords(["status", "--wait", "1"], { connect });
  expect(errors).toContain(`after 1 s, standby 127.0.0.1:7402${reason}; stop nothing`);
});

test.concurrent("if the leader does not reach a standby either, the wait gives the leader's reason", async () => {
  const cluster = threeNodes();
  const standbyProblem = "cannot reach the standby at 127.0.0.1:7402 (certificate)";
  cluster.status = () => ({ ...HEALTHY, standbyProblem });
  const connect = (address?: string): Promise<Session> =>
    address === "127.0.0.1:7402"
      ? Promise.reject(new KvError("NODE_UNREACHABLE", "check --tls-ca"))
      : Promise.resolve(cluster.session(address));
  const { errors } = await runWords(["status", "--wait", "1"], { connect });
  expect(errors).toContain(`after 1 s, ${standbyProblem}; stop nothing`);
});

test.concurrent("a certificate that expires soon, and nodes out of the shell's reach are none", async () => {
  const printed = await waitWith(() => Promise.resolve({ obstacles: [] }));
  expect(printed).toMatchObject({ status: 0 });
});

test("a wrong token ends the wait, whose seconds may be left out before another option", async () => {
  const connect = (): Promise<never> => Promise.reject(new KvError("UNAUTHORIZED", "wrong token"));
  const { output } = await runWords(["status", "--wait", "--json"], { connect });
  expect(JSON.parse(output)).toMatchObject({ code: "UNAUTHORIZED" });
});
