// Fetches one page of a sorted scan or a count.
import { scanLocally } from "../../../../coordinator/embedded/local-scan.ts";
import type { Process } from "../../world/process.ts";
import { chance, pick } from "../../world/random.ts";
import { type Message, RpcConnection, type World } from "../../world/world.ts";

/** In an embedded store, most pages come from a call of the node (Q4). */
export function askPage(world: World, process: Process, options: Message, done: (answer: Message) => void): void {
  const { coordinators, leader, network, ownNode, timers } = world;
  const random = world.stream(process.name);
  const request = { ...options, op: "scan" } as const;
  const page = ownNode && chance(random, 0.7) ? scanLocally(ownNode.alone, request, timers.now) : undefined;
  if (page) return process.after(random(), () => done({ ...page }));
  const address = leader?.process.name ?? pick(random, [...coordinators.keys()]) ?? "";
  const rpc = new RpcConnection(network, process, address);
  rpc.ask(request, (answer) => {
    rpc.close();
    done(answer);
  });
}
