// A real etcd with one or more members, for tests of `--state etcd://…`. Members keep their ports,
// so tests can kill and restart them.
//
// Tests are skipped if etcd is not installed: see `hasEtcd`.
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { JsonClient } from "../../../coordinator/server/etcd/json-client.ts";
import type { EtcdLogin } from "../../../coordinator/server/etcd/location.ts";
import { type CertificateFiles, materialOf } from "../certificates.ts";
import { until } from "../polling.ts";
import { freePort } from "../ports.ts";

export const hasEtcd = spawnSync("etcd", ["--version"]).status === 0;
if (!hasEtcd)
  process.stderr.write(
    "Skipping the tests with etcd, because it is not installed (Debian: apt-get install etcd-server).\n",
  );

interface EtcdMember {
  readonly name: string;
  readonly client: string;
  readonly peer: string;
  child: ChildProcess | undefined;
}

const open = new Set<EtcdProcess>();
process.on("exit", () => {
  for (const etcd of open) etcd.endNow();
});

/** Kills all members that still run. For `afterEach`. */
export async function closeEtcd(): Promise<void> {
  await Promise.all([...open].map((etcd) => etcd.close()));
}

export class EtcdProcess {
  readonly #folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-etcd-"));
  readonly #members: EtcdMember[];
  readonly #tls: CertificateFiles | undefined;
  readonly #client: JsonClient;
  /** Of a user, once there are users. */
  #token: string | undefined;

  private constructor(members: EtcdMember[], tls: CertificateFiles | undefined) {
    this.#members = members;
    this.#tls = tls;
    this.#client = new JsonClient(tls !== undefined, tls && materialOf(tls));
  }

  /**
   * Starts this many members, and waits until they answer. They run until `closeEtcd`.
   * @param tls Accept only clients with a certificate of the same authority.
   */
  static async start(count: number, tls?: CertificateFiles): Promise<EtcdProcess> {
    const members: EtcdMember[] = [];
    for (let number = 1; number <= count; number++) {
      const [client, peer] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
      members.push({ name: `e${number}`, client, peer, child: undefined });
    }
    const etcd = new EtcdProcess(members, tls);
    open.add(etcd);
    etcd.startAll();
    await etcd.answers();
    return etcd;
  }

  get endpoints(): string[] {
    return this.#members.map(({ client }) => client);
  }

  startAll(): void {
    for (const member of this.#members) if (member.child === undefined) this.#start(member);
  }

  /** @param positions Which members. Default: all */
  async kill(positions: readonly number[] = this.#members.map((_, position) => position)): Promise<void> {
    await Promise.all(positions.map((position) => this.#kill(this.#members[position])));
  }

  /** Waits until a majority of the members runs, so that etcd answers. */
  async answers(): Promise<void> {
    await until("an answer of etcd", async () => await this.#call("kv/range", { key: "YQ==" }));
  }

  /** Returns the answer of the first member that gives one. */
  async #call(call: string, body: object): Promise<Readonly<Record<string, unknown>> | undefined> {
    for (const endpoint of this.endpoints) {
      const request = { path: `/v3/${call}`, body, token: this.#token, timeoutMs: 500 };
      const { ok, answer } = await this.#client.post(endpoint, request).catch(() => ({ ok: false, answer: {} }));
      if (ok) return answer;
    }
    return undefined;
  }

  /** Creates a user who may use the keys with a prefix, and refuses everybody else from then on. */
  async addUser({ name, password }: EtcdLogin, prefix: string): Promise<void> {
    const root = { name: "root", password: "root" };
    const [key, end] = [`${prefix}/`, `${prefix}0`].map((text) => Buffer.from(text).toString("base64"));
    await this.#call("auth/user/add", root);
    await this.#call("auth/user/grant", { user: "root", role: "root" });
    await this.#call("auth/role/add", { name });
    await this.#call("auth/role/grant", { name, perm: { permType: "READWRITE", key, range_end: end } });
    await this.#call("auth/user/add", { name, password });
    await this.#call("auth/user/grant", { user: name, role: name });
    await this.#call("auth/enable", {});
    this.#token = String((await this.#call("auth/authenticate", root))?.["token"]);
  }

  /** Makes the tokens of a user invalid. */
  async setPassword(login: EtcdLogin): Promise<void> {
    await this.#call("auth/user/changepw", login);
  }

  /** Whether it refuses changes, as when its database has reached the quota. */
  async setFull(isFull: boolean): Promise<void> {
    const { header } = (await this.#call("maintenance/status", {})) as { header: { member_id: string } };
    const action = isFull ? "ACTIVATE" : "DEACTIVATE";
    await this.#call("maintenance/alarm", { action, memberID: header.member_id, alarm: "NOSPACE" });
  }

  /** Deletes all keys with this prefix, as if etcd had lost its data. */
  async empty(prefix: string): Promise<void> {
    const key = Buffer.from(prefix).toString("base64");
    const end = Buffer.from(`${prefix}\xff`, "latin1").toString("base64");
    await until("the keys to be deleted", async () => await this.#call("kv/deleterange", { key, range_end: end }));
  }

  #start(member: EtcdMember): void {
    const { cert, key, ca } = this.#tls ?? {};
    const scheme = this.#tls ? "https" : "http";
    const all = this.#members.map(({ name, peer }) => `${name}=http://${peer}`).join(",");
    const args = [
      ["--name", member.name],
      ["--data-dir", path.join(this.#folder, member.name)],
      ["--listen-client-urls", `${scheme}://${member.client}`],
      ["--advertise-client-urls", `${scheme}://${member.client}`],
      ["--listen-peer-urls", `http://${member.peer}`],
      ["--initial-advertise-peer-urls", `http://${member.peer}`],
      ["--initial-cluster", all],
      ...(cert && key && ca
        ? [
            ["--cert-file", cert],
            ["--key-file", key],
            ["--trusted-ca-file", ca, "--client-cert-auth"],
          ]
        : []),
    ];
    member.child = spawn("etcd", args.flat(), { stdio: "ignore" });
  }

  async #kill(member: EtcdMember | undefined): Promise<void> {
    const child = member?.child;
    if (!member || !child) return;
    member.child = undefined;
    const gone = child.exitCode === null && child.signalCode === null ? once(child, "exit") : undefined;
    child.kill("SIGKILL");
    await gone;
  }

  /** For the end of this process, when nothing can be awaited any more. */
  endNow(): void {
    for (const { child } of this.#members) child?.kill("SIGKILL");
  }

  async close(): Promise<void> {
    open.delete(this);
    this.#client.close();
    await this.kill();
    fs.rmSync(this.#folder, { recursive: true, force: true });
  }
}
