// Where a program runs: a cluster or an embedded store in this process, with a Redis port.
//
// Only the free space of the disk is made up. The nodes read it, and refuse writes, as they would
// on a real full disk.
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { vi } from "vitest";
import { Coordinator } from "../../coordinator/core/coordinator.ts";
import { open } from "../../coordinator/embedded/embedded.ts";
import { RedisServer } from "../../coordinator/redis/server.ts";
import { startCluster } from "../support/test-cluster.ts";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { NO_SECURITY } from "../../shared/net/security.ts";
import { StorageNode } from "../../storage-node/core/node.ts";
import { DiskSpace } from "../../storage-node/engine/directory/disk-space.ts";
import { ENGINE_LIMITS } from "../../storage-node/engine/engine.ts";
import { realFiles } from "../../storage-node/engine/wal/files.ts";
import { soon } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import type { Program } from "./program.ts";

const TIMEOUT_MS = 20_000;
const VOLUME_BYTES = 2 ** 40;
/** Puts are refused, and deletes are not. */
const FULL_FREE_BYTES = ENGINE_LIMITS.freeBytesMin / 2;
/** Together, longer than the pause of a loop that retries. */
const SAMPLE_PAUSES = 20;
const PAUSE_MS = 10;
/** Sent whether or not clients do anything. */
const UPKEEP = /^(?:heartbeat|ping|stats)$/;

export class Site implements AsyncDisposable {
  /** Of the leader. */
  address = "";
  redisPort = 0;
  readonly #closeMs: number;
  #directory: string | undefined;
  #freeBytes = VOLUME_BYTES;
  readonly #spaceChecks = vi.spyOn(DiskSpace.prototype, "check");
  /** In the order of their start. */
  readonly #parts: { close(): Promise<unknown> }[] = [];

  constructor(closeMs: number) {
    this.#closeMs = closeMs;
  }

  async start(host: Program["host"], folder: string): Promise<void> {
    vi.spyOn(realFiles, "volumeBytes").mockResolvedValue(VOLUME_BYTES);
    vi.spyOn(realFiles, "freeBytes").mockImplementation(async () => this.#freeBytes);
    if (host === "open") {
      const port = await freePort();
      this.#directory = path.join(folder, "data");
      this.#parts.push(await open(this.#directory, { port, timeoutMs: TIMEOUT_MS }));
      this.address = `127.0.0.1:${port}`;
    } else {
      const cluster = await startCluster({ nodes: host === "one node" ? 1 : 3 });
      this.#parts.push(cluster);
      this.address = cluster.addresses.join();
    }
    const kv = await connect(this.address, { timeoutMs: TIMEOUT_MS });
    const redis = await RedisServer.start({
      host: "127.0.0.1",
      port: 0,
      kv,
      security: NO_SECURITY,
      blockingPops: true,
      log: () => {},
    });
    this.#parts.push(kv, { close: () => redis.stop() });
    this.redisPort = Number(redis.address.split(":")[1]);
  }

  /** Returns a new client, which is closed with the site. */
  async connect(token?: string): Promise<KvClient> {
    const kv =
      this.#directory !== undefined && token === undefined
        ? await open(this.#directory, { timeoutMs: TIMEOUT_MS })
        : await connect(this.address, { token, timeoutMs: TIMEOUT_MS });
    this.#parts.push(kv);
    return kv;
  }

  /** Resolves when all nodes have noticed. */
  async setDiskFull(isFull: boolean): Promise<void> {
    this.#freeBytes = isFull ? FULL_FREE_BYTES : VOLUME_BYTES;
    const disks = new Set(this.#spaceChecks.mock.contexts as DiskSpace[]);
    await Promise.all([...disks].map((disk) => disk.check()));
  }

  /** Resolves when the leader has noticed, too, which takes a heartbeat. */
  async freeSpace(): Promise<void> {
    await this.setDiskFull(false);
    const kv = await this.connect();
    await soon(() => kv.put("space", ""));
  }

  /** The operations that the leader and the nodes are asked for, during a moment. */
  async sampleRequests(): Promise<string[]> {
    const [leader, node] = [vi.spyOn(Coordinator.prototype, "handle"), vi.spyOn(StorageNode.prototype, "handle")];
    // In steps, so that a paused machine does not seem idle.
    for (let pause = 0; pause < SAMPLE_PAUSES; pause++) await sleep(PAUSE_MS);
    const requests = [
      ...leader.mock.calls.flatMap(([events]) => events.flatMap((one) => (one.type === "line" ? [one.line] : []))),
      ...node.mock.calls.flatMap(([event]) => (event.type === "lines" ? event.lines : [])),
    ];
    for (const spy of [leader, node]) spy.mockRestore();
    // The first hello of a connection has a `clientId`. Later ones only ask for the members.
    const isRefresh = (request: object): boolean => "versions" in request && !("clientId" in request);
    return requests
      .filter((request) => !isRefresh(request))
      .map(({ op }) => String(op))
      .filter((op) => !UPKEEP.test(op));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.setDiskFull(false);
    // A client waits for its calls. If one never ends, the oracle's report must still get out.
    for (const part of this.#parts.toReversed())
      await Promise.race([part.close(), sleep(this.#closeMs, undefined, { ref: false })]);
    vi.restoreAllMocks();
  }
}
