// `--state etcds://user@…`: a real etcd with TLS, client certificates and users.
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { EtcdGateway } from "../../../coordinator/server/etcd/gateway.ts";
import { Authority, type CertificateFiles, materialOf } from "../../support/certificates.ts";
import { until } from "../../support/polling.ts";
import { closeEtcd, EtcdProcess, hasEtcd } from "../../support/processes/etcd-process.ts";

const LOGIN = { name: "holdfast", password: "a secret" };
const gateways: EtcdGateway[] = [];
let authority: Authority;
let own: CertificateFiles;

beforeEach(() => {
  authority = new Authority();
  own = authority.issue(undefined, "/O=holdfast");
});

afterEach(async () => {
  for (const gateway of gateways.splice(0)) gateway.close();
  await closeEtcd();
  authority[Symbol.dispose]();
});

function gatewayTo({ endpoints }: EtcdProcess, more: { tls: boolean; login?: typeof LOGIN }): EtcdGateway {
  const gateway = new EtcdGateway({ endpoints, ...more }, materialOf(own));
  gateways.push(gateway);
  return gateway;
}

const read = { op: "read", keys: ["test/leader"] } as const;

describe.skipIf(!hasEtcd)("an etcd with TLS and users", () => {
  test("serves a user with a password, also when its token is no longer valid, and after a restart", async () => {
    const etcd = await EtcdProcess.start(1, authority.issue());
    await etcd.addUser(LOGIN, "test");
    const gateway = gatewayTo(etcd, { tls: true, login: LOGIN });
    const granted = await gateway.call({ op: "grant", seconds: 60 });
    expect(granted.type).toBe("lease");
    const lease = granted.type === "lease" ? granted.lease : "";
    const puts = [{ key: "test/leader", value: "me", lease }];
    const change = { op: "change", expected: [], puts, otherwise: [] } as const;
    expect(await gateway.call(change)).toMatchObject({ type: "changed" });
    expect(await gateway.call({ op: "keepAlive", lease })).toEqual(granted);
    await etcd.setPassword(LOGIN);
    expect(await gateway.call(read)).toMatchObject({ entries: [{ value: "me" }] });
    await etcd.kill();
    etcd.startAll();
    const again = await until("an answer after the restart", async () => {
      const answer = await gateway.call(read);
      return answer.type === "silent" ? undefined : answer;
    });
    expect(again).toMatchObject({ entries: [{ value: "me" }] });
    expect(await gateway.call({ op: "revoke", lease })).toEqual({ type: "revoked" });
    expect(await gateway.call(read)).toEqual({ type: "entries", entries: [] });
  });

  test("says what is wrong with the connection, the user or the prefix", async () => {
    const etcd = await EtcdProcess.start(1, authority.issue());
    await etcd.addUser(LOGIN, "other");
    const refusal = async (more: Parameters<typeof gatewayTo>[1]): Promise<string> => {
      const answer = await gatewayTo(etcd, more).call(read);
      return answer.type === "silent" ? answer.message : answer.type;
    };
    expect(await refusal({ tls: false })).toContain("use etcds://");
    expect(await refusal({ tls: true })).toContain("it has users. Name one");
    expect(await refusal({ tls: true, login: { ...LOGIN, password: "wrong" } })).toContain(
      "invalid user ID or password",
    );
    expect(await refusal({ tls: true, login: LOGIN })).toContain("user holdfast may not read and write");
    own = authority.issue();
    expect(await refusal({ tls: true, login: LOGIN })).toContain("common name");
  });
});
