// Starts the first `etcd` on the PATH, with three members and default settings, which are durable.
// Two limits are raised: the size of the database, because its history is never compacted here, and
// that of a transaction, so that one can hold all operations in flight.
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../support/ports.ts";
import { PeerProcesses, type Store, versionOf } from "./store.ts";

const WAIT_MS_MAX = 15_000;
const POLL_MS = 100;

/** @returns undefined if etcd is not installed. */
export async function startEtcd(): Promise<Store | undefined> {
  const version = versionOf("etcd", "--version");
  if (version === undefined) return undefined;
  const processes = new PeerProcesses("etcd");
  const members: { name: string; client: string; peer: string }[] = [];
  for (const name of ["m1", "m2", "m3"]) {
    const [client, peer] = [await freePort(), await freePort()];
    members.push({ name, client: `http://127.0.0.1:${client}`, peer: `http://127.0.0.1:${peer}` });
  }
  const cluster = members.map(({ name, peer }) => `${name}=${peer}`).join(",");
  const roles = members.map(({ name, client, peer }) => {
    const clients = ["--listen-client-urls", client, "--advertise-client-urls", client];
    const peers = ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer];
    const all = [
      "--name",
      name,
      "--data-dir",
      name,
      ...clients,
      ...peers,
      "--initial-cluster",
      cluster,
      "--quota-backend-bytes",
      "8589934592",
      "--max-txn-ops",
      "1024",
    ];
    return { role: "members", pid: processes.start("etcd", all) };
  });
  let leader: string;
  try {
    leader = await leaderOf(members.map(({ client }) => client));
  } catch (error) {
    await processes.stop();
    throw error;
  }
  return {
    name: "etcd",
    version: `${version}, 3 members, default settings: on disk at a majority`,
    target: { store: "etcd", address: leader },
    http: leader,
    roles,
    stop: () => processes.stop(),
  };
}

/** Waits for the election. Clients that ask the leader itself are the fastest. @returns its URL */
async function leaderOf(urls: readonly string[]): Promise<string> {
  const endsAt = performance.now() + WAIT_MS_MAX;
  while (performance.now() < endsAt) {
    for (const url of urls) {
      const answer = await fetch(`${url}/v3/maintenance/status`, { method: "POST", body: "{}" }).catch(() => undefined);
      if (answer?.ok !== true) continue;
      const { leader, header } = (await answer.json()) as { leader?: string; header: { member_id: string } };
      if (leader === header.member_id) return url;
    }
    await sleep(POLL_MS);
  }
  throw new Error(`etcd had no leader within ${WAIT_MS_MAX} ms`);
}
