// Free ports on loopback that stay free.
//
// All are below the range that the system uses for outgoing connections, so nothing else takes the
// port of a stopped server. Each process that runs tests claims a range of its own, also if several
// people or clones run tests on one machine.
import { once } from "node:events";
import { createServer, type Server } from "node:net";

const PORT_MIN = 20_000;
const PORT_MAX = 32_000;
/** Ports in the range of one process. */
const PORTS = 500;

/** The first port of this process's range. */
let range: Promise<number> | undefined;
let portsGiven = 0;

/** A port that is not in use. The next calls return others, so a process can be restarted on it. */
export async function freePort(): Promise<number> {
  const first = await (range ??= claimRange());
  for (;;) {
    const port = first + 1 + (portsGiven++ % (PORTS - 1));
    const probe = await listenOn(port);
    if (probe === undefined) continue;
    probe.close();
    await once(probe, "close");
    return port;
  }
}

/** The first of several consecutive ports, as for `up --node-port`. */
export async function freePortRange(count: number): Promise<number> {
  let first = await freePort();
  for (let last = first; last - first + 1 < count;) {
    const next = await freePort();
    if (next !== last + 1) first = next;
    last = next;
  }
  return first;
}

/** Claims a range for this process: it listens on the first port until it ends. */
async function claimRange(): Promise<number> {
  for (let first = PORT_MIN; first < PORT_MAX; first += PORTS) {
    const claim = await listenOn(first);
    if (claim === undefined) continue;
    claim.unref();
    return first;
  }
  throw new Error(`all ports from ${PORT_MIN} to ${PORT_MAX} are in use`);
}

/** Returns undefined if the port is in use. */
export async function listenOn(port: number): Promise<Server | undefined> {
  const server = createServer().listen(port, "127.0.0.1");
  return await once(server, "listening").then(
    () => server,
    () => undefined,
  );
}
