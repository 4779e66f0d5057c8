// Commands with a `--host` that yields to HOLDFAST_CONNECT. The resolver is a table, and the only
// host that a command could dial does not exist in it.
import dns from "node:dns";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { shellOptions } from "../../../coordinator/cli/connect.ts";
import { parseInvocation } from "../../../coordinator/cli/flags.ts";
import { switchover } from "../../../coordinator/cli/follow.ts";
import { refuseForeignHost } from "../../../coordinator/cli/ignored-host.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { KvError } from "../../../shared/errors.ts";
import { PATIENT } from "../../support/patient.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import { FakeCluster } from "../shell/fake-cluster.ts";
import { runLines, type RunOptions, runWords } from "../shell/run-shell.ts";
import { Team } from "../applications/team.ts";

const REFUSAL = /--host staging is neither this machine nor a member .*; use --connect staging:7401/;
const NAMES: Readonly<Record<string, string>> = {
  loop: "127.0.1.1",
  here: "192.0.2.1",
  db: "192.0.2.2",
  alias: "192.0.2.2",
  balancer: "192.0.2.3",
  other: "192.0.2.9",
};

beforeEach(() => {
  vi.spyOn(dns.promises, "lookup").mockImplementation(async (name) => {
    if (name in NAMES) return [{ address: NAMES[name], family: 4 }] as never;
    throw Object.assign(new Error(name), { code: name === "unanswered" ? "EAI_AGAIN" : "ENOTFOUND" });
  });
  vi.spyOn(os, "hostname").mockReturnValue("laptop");
  vi.spyOn(os, "networkInterfaces").mockReturnValue({ eth0: [{ address: NAMES["here"] } as never] });
});
afterEach(() => void vi.restoreAllMocks().unstubAllEnvs());

describe("a host", () => {
  const ignored = { address: "", cluster: "", seeds: ["balancer:7401"] };

  test.each([
    ["127.0.0.2", "db", "accepted"],
    ["loop", "db", "accepted"],
    ["Laptop", "db", "accepted"],
    ["here", "db", "accepted"],
    ["alias", "db", "accepted"],
    ["192.0.2.2", "db", "accepted"],
    ["db", "192.0.2.2", "accepted"],
    ["192.0.2.3", "db", "accepted"],
    ["2001:DB8:0::1", "[2001:db8::1]", "accepted"],
    ["internal", "internal", "accepted"],
    ["unanswered", "db", "accepted"],
    ["other", "unanswered", "accepted"],
    ["other", "internal", "accepted"],
    ["other", "db", "refused"],
    ["other", "embedded.invalid", "refused"],
    ["192.0.2.9", "db", "refused"],
    ["2001:db8::2", "[fe80::1%eth0]", "refused"],
    ["staging", "internal", "refused"],
  ])("%s, with a node at %s, is %s", async (host, node, verdict) => {
    const cluster = new FakeCluster();
    cluster.addNode("A", `${node}:5001`);
    const check = refuseForeignHost({ ...ignored, host }, cluster.session());
    if (verdict === "refused") await expect(check).rejects.toThrow("is neither");
    else await expect(check).resolves.toBeUndefined();
  });

  test("is refused for an application, too", async () => {
    const team = await Team.start({ hasAdminToken: true });
    onTestFinished(() => team.close());
    await using session = await openSession(team.address, { ...PATIENT, credentials: { token: team.tokens.blog } });
    await expect(refuseForeignHost({ ...ignored, host: "other" }, session)).rejects.toThrow("is neither");
  });

  test("is accepted if the cluster does not name its members", async () => {
    const session = new FakeCluster().session();
    vi.spyOn(session, "call").mockRejectedValue(new KvError("NOT_LEADER", "it has stepped down"));
    await expect(refuseForeignHost({ ...ignored, host: "other" }, session)).resolves.toBeUndefined();
  });
});

describe("with --host staging", () => {
  let cluster: TestCluster;
  let address: string;
  beforeAll(async () => {
    cluster = await startCluster();
    address = cluster.addresses[0] as string;
  });
  afterAll(() => cluster.close());

  beforeEach(() => {
    const [before, folder] = [process.cwd(), fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-host-"))];
    process.chdir(folder);
    onTestFinished(() => {
      process.chdir(before);
      fs.rmSync(folder, { recursive: true });
    });
    vi.stubEnv("HOLDFAST_CONNECT", address);
  });

  function options(...flags: string[]): RunOptions {
    const { beforeWrite } = shellOptions(parseInvocation(["shell", "--host", "staging", ...flags]).flags);
    return { connect: (to = address) => openSession(to, PATIENT), ...(beforeWrite && { beforeWrite }) };
  }

  test("a script reads, and changes nothing", async () => {
    const kv = await cluster.connect();
    await kv.put("x", "kept");
    fs.writeFileSync("file", '{"x":"imported"}');
    const writes = ["del --prefix x --yes", "import file", "stream add x 1", "setreplica 2", "atomic", "put x 1"];
    const { status, output, errors } = await runLines([...writes, "import file --dry-run", "get x"], options());
    expect(errors.trim().split("\n")).toEqual(writes.map(() => expect.stringMatching(REFUSAL) as string));
    expect([status, output]).toEqual([2, expect.stringMatching(/Would import 1 key.*x -> kept/s)]);
  });

  test("a single command is refused, unless the user has named the cluster", async () => {
    expect(await runWords(["put", "y", "1"], options())).toMatchObject({ status: 2 });
    expect(await runWords(["put", "y", "1"], options("--connect", address))).toMatchObject({ status: 0 });
    expect(await runLines([`switch ${address}`, "put y 1"], options())).toMatchObject({ status: 0 });
  });

  // It has its own timeouts, which a busy machine may reach.
  test("switchover is refused", async () => {
    const { flags } = parseInvocation(["switchover", "--host", "staging", "--to", address]);
    const printed = vi.spyOn(process.stderr, "write").mockReturnValue(true);
    await expect.poll(() => switchover(flags).then(() => printed.mock.lastCall?.[0])).toMatch(REFUSAL);
  });
});
