// The TCP server of a node that cannot open its directory (core/damaged-node.ts). It holds the
// directory's lock, and changes no data.

import type { Address } from "../shared/model/address.ts";
import type { Incarnation, NodeId } from "../shared/model/record.ts";
import type { ConnectionHandlers, NdjsonConnection } from "../shared/net/connection.ts";
import type { Listener } from "../shared/net/listener.ts";
import { lockDataDirectory } from "../shared/process/data-lock.ts";
import type { DirectoryLock } from "../shared/process/directory-lock.ts";
import { clearInterval, setInterval } from "../shared/process/timers.ts";
import type { NodeReport } from "../shared/protocol/node-messages.ts";
import { reactWhileDamaged } from "./core/damaged-node.ts";
import { bytesForCopy } from "./engine/directory/kept-copy.ts";
import { type ControlState, ENGINE_LIMITS, EngineCounters } from "./engine/engine.ts";
import { realFiles } from "./engine/wal/files.ts";
import { listenAsNode, type NodeServerOptions, type RunningNode } from "./server.ts";

export class DamagedServer implements RunningNode {
  readonly id: NodeId | undefined;
  readonly incarnation: Incarnation;
  readonly leader = undefined;
  readonly hasCaughtUp = false;
  readonly counters = new EngineCounters();
  stopping = false;
  readonly #options: NodeServerOptions;
  readonly #damage: string;
  #hasRoom = false;
  #lock: DirectoryLock | undefined;
  #listener: Listener | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(options: NodeServerOptions, identity: ControlState["identity"], damage: string) {
    this.#options = options;
    this.#damage = damage;
    this.id = identity.id;
    this.incarnation = identity.incarnation;
  }

  /** @throws DirectoryInUseError, or what `listen` throws */
  async start(): Promise<this> {
    const { dataDirectory } = this.#options;
    this.#lock = await lockDataDirectory(dataDirectory);
    // The sizes of the files stand for that of the data, which cannot be read.
    const needed = await bytesForCopy(dataDirectory);
    const checkRoom = async (): Promise<void> => {
      this.#hasRoom = (await realFiles.freeBytes(dataDirectory).catch(() => 0)) >= needed;
    };
    await checkRoom();
    this.#listener = await listenAsNode(this.#options, (connection) => this.#accept(connection));
    this.#timer = setInterval(() => void checkRoom(), ENGINE_LIMITS.filesCheckMs);
    return this;
  }

  get address(): Address {
    return { host: this.#listener?.host ?? "", port: this.#listener?.port ?? 0 };
  }

  status(): Partial<NodeReport> {
    return { node: this.id ?? null, incarnation: this.incarnation, damage: this.#damage };
  }

  report(): Promise<Partial<NodeReport>> {
    return Promise.resolve(this.status());
  }

  async stop(): Promise<void> {
    this.stopping = true;
    clearInterval(this.#timer);
    await this.#listener?.close();
    await this.#lock?.release();
  }

  #accept(connection: NdjsonConnection): ConnectionHandlers {
    let isApplication = false;
    return {
      identified: (identity) => void (isApplication = "hash" in identity),
      lines: (lines) => {
        const unopened = { incarnation: this.incarnation, text: this.#damage, hasRoom: this.#hasRoom };
        for (const line of lines) {
          const { answer, heal } = reactWhileDamaged(unopened, line, isApplication);
          connection.send(answer);
          if (!heal) continue;
          const { op: _op, slots: _slots, stamps: _stamps, ...rejoin } = heal;
          this.#options.heal?.(rejoin);
        }
      },
      badLine: ({ message }) => connection.close(message),
      closed: () => {},
    };
  }
}
