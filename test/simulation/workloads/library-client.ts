// The real client library in a simulated cluster. Everything is real, from the methods that an
// application calls to the lines that it sends. Only its connections are simulated.
import { KvClient } from "../../../shared/client/client.ts";
import { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import { openSession, type SessionConnection } from "../../../shared/client/connection/session.ts";
import { KvError } from "../../../shared/errors.ts";
import type { ConnectionHandlers } from "../../../shared/net/connection.ts";
import type { Connection, Message, Network } from "../world/network.ts";
import type { Process } from "../world/process.ts";
import type { World } from "../world/world.ts";

/** Starts the process. */
export function libraryClient(world: World, process: Process, timeoutMs?: number): KvClient {
  return KvClient.create(finderOf(world, process), { timeoutMs });
}

/** Resolves when it knows the prefix of its token. */
export async function applicationClient(world: World, process: Process, token: string): Promise<KvClient> {
  const finder = finderOf(world, process, {}, token);
  await finder.wait({ deadlineAtMs: Infinity });
  return KvClient.create(finder, {});
}

/** In an embedded store, it acts as a guest: it shares the store, and cannot call the node. */
export function guestClient(world: World, process: Process, timeoutMs?: number): KvClient {
  const store = { reach: async () => undefined, release: async () => {} };
  return KvClient.create(finderOf(world, process, world.isEmbedded ? { store } : {}), { timeoutMs });
}

function finderOf(
  world: World,
  process: Process,
  own?: ConstructorParameters<typeof LeaderFinder>[3],
  token?: string,
): LeaderFinder {
  process.start();
  const connect = async (address: string): Promise<SessionConnection> =>
    await connectTo(world.network, process, address);
  return new LeaderFinder(
    [...world.coordinators.keys()],
    token === undefined ? {} : { token },
    (address, options) => openSession(address, { ...options, connect }),
    own,
  );
}

function connectTo(network: Network, process: Process, address: string): Promise<SessionConnection> {
  return new Promise((resolve, reject) => {
    let wire: Wire | undefined;
    network.connect(process, address, {
      up: (connection) => resolve((wire = new Wire(process, connection))),
      line: (_connection, message) => wire?.received(message),
      down: () => {
        if (wire) wire.lost();
        else reject(new KvError("NODE_UNREACHABLE", `cannot reach ${address}`, { address }));
      },
    });
  });
}

class Wire implements SessionConnection {
  readonly bufferedBytes = 0;
  readonly receivedBytes = 0;
  readonly isPaused = false;
  readonly #process: Process;
  readonly #connection: Connection;
  #handlers: ConnectionHandlers | undefined;

  constructor(process: Process, connection: Connection) {
    this.#process = process;
    this.#connection = connection;
  }

  start(handlers: ConnectionHandlers): void {
    this.#handlers = handlers;
  }

  received(message: Message): void {
    this.#handlers?.lines([message]);
  }

  lost(): void {
    this.#handlers?.closed("the connection was lost");
  }

  sendRaw(line: string): void {
    this.#connection.send(this.#process, JSON.parse(line) as object);
  }

  close(): void {
    this.#connection.break();
  }

  destroy(): void {
    this.#connection.break();
  }

  // Lines leave at once, are never large, and need no backpressure.
  flush(): void {}
  expectPayloads(): void {}
  pause(): void {}
  resume(): void {}
}
