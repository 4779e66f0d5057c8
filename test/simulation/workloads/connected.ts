// A client process that connects again when its connection is lost or the leader changes. It
// retries nothing.
import type { Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { pick, type Random } from "../world/random.ts";
import { RpcConnection, type World } from "../world/world.ts";

/** A client waits a little longer than the coordinator, whose answer is on its way. */
const GRACE_MS = 500;

/**
 * @param settled Called once: with the answer, or with an error if there is none in time
 * @param isLate Called before that error
 * @returns takes the answer
 */
export function inTime(
  { timers }: World,
  message: Message,
  settled: (answer: Message) => void,
  isLate?: () => void,
): (answer: Message) => void {
  let over = false;
  const settle = (answer: Message): void => {
    if (over) return;
    over = true;
    late.cancel();
    settled(answer);
  };
  const late = timers.after(Number(message["timeoutMs"]) + GRACE_MS, () => {
    isLate?.();
    settle({ status: "error", code: "LOST", message: "no answer within the deadline" });
  });
  return settle;
}

export class Connected {
  readonly #world: World;
  readonly #process: Process;
  readonly random: Random;
  #rpcs: RpcConnection | undefined;
  #address = "";

  constructor(world: World, name: string) {
    this.#world = world;
    this.#process = new Process(name, world.timers);
    this.#process.start();
    this.random = world.stream(this.#process.name);
  }

  /** @param settled Called once. */
  ask(message: Message, settled: (answer: Message) => void): void {
    this.#connected().ask(message, inTime(this.#world, message, settled));
  }

  /** The connection to the leader, or to any coordinator if there is no leader. */
  #connected(): RpcConnection {
    const { network, leader, coordinators } = this.#world;
    if (this.#rpcs?.usable === true && (leader === undefined || leader.process.name === this.#address))
      return this.#rpcs;
    this.#rpcs?.close();
    this.#address = leader?.process.name ?? pick(this.random, [...coordinators.keys()]) ?? "";
    return (this.#rpcs = new RpcConnection(network, this.#process, this.#address));
  }
}
