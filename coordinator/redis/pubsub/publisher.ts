// Sends the messages of one Redis client: those of PUBLISH, and those that its transactions and
// scripts have left in an outbox. A message is never sent twice.
import { KvError } from "../../../shared/errors.ts";
import type { Hub } from "./hub.ts";
import type { Message, Outbox } from "./outbox.ts";
import { PublishOrder } from "./publish-order.ts";

/**
 * Reports the messages of an attempt before it commits. They replace those of an earlier attempt.
 * @throws KvError if one is too large, so that the transaction fails instead of losing it
 */
export type Stage = (messages: readonly Message[]) => void;

export class Publisher {
  readonly order: PublishOrder;
  readonly #hub: Hub;

  /** @param order Outlasts the publisher, if the client changes its token. */
  constructor(hub: Hub, order = new PublishOrder()) {
    this.#hub = hub;
    this.order = order;
  }

  /**
   * Returns the number of receivers that the leader has confirmed, at all ports. That is 0 if its
   * answer is lost. An error would end the process of Socket.IO and other applications that never
   * await PUBLISH, at each failover.
   * @throws KvError if the message was certainly not sent
   */
  async publish({ channel, payload }: Message): Promise<number> {
    const { channels } = this.#hub;
    try {
      return await this.order.inOrder(this.order.latest, () => channels.publish(channel, payload));
    } catch (error) {
      if (!(error instanceof KvError && error.outcome === "unknown")) throw error;
      this.#hub.warn("a message may be lost, and PUBLISH has answered 0", error.message);
      return 0;
    }
  }

  /**
   * Runs a transaction, and then sends the messages that it has staged. Call it synchronously when
   * the request begins, because that decides their place among the client's messages.
   * @param enclosing The outbox of EXEC, for a script within it. It gets the messages instead.
   * @throws what `commit` throws. Then nothing is sent
   */
  async afterCommit<Result>(commit: (stage: Stage) => Promise<Result>, enclosing?: Outbox): Promise<Result> {
    const ticket = this.order.latest;
    let staged: readonly Message[] = [];
    const result = await commit((messages) => {
      for (const { channel, payload } of messages) this.#hub.channels.checkMessage(channel, payload);
      staged = messages;
    });
    if (enclosing !== undefined) for (const message of staged) enclosing.add(message);
    else if (staged.length > 0)
      await this.order.inOrder(ticket, () => Promise.all(staged.map((message) => this.#sendCommitted(message))));
    return result;
  }

  /** The changes are committed, so a failure here must not turn the reply into an error. */
  async #sendCommitted({ channel, payload }: Message): Promise<void> {
    try {
      await this.#hub.channels.publish(channel, payload);
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      this.#hub.warn("a message of a committed transaction or script may be lost", error.message);
    }
  }
}
