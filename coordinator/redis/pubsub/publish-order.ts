// Keeps the messages of one connection in order, and behind its earlier requests.
//
// Pipelined requests run concurrently. But a subscriber that reacts to a message must find what
// the publisher wrote before it. So each request takes a ticket, and its messages leave once all
// earlier requests have ended or sent theirs. Only messages wait: a pipeline that alternates
// between SET and PUBLISH still runs its writes concurrently.

export interface Ticket {
  /** Whether the request has ended, or has sent its messages. */
  isOver: boolean;
  /** Sends its messages. Set when they are ready. */
  send: (() => void) | undefined;
}

export class PublishOrder {
  /** The ticket of the request that began last. */
  latest: Ticket = { isOver: true, send: undefined };
  /** In the order of the requests, from the first one that is not over. */
  readonly #tickets: Ticket[] = [];

  begin(): Ticket {
    this.latest = { isOver: false, send: undefined };
    this.#tickets.push(this.latest);
    return this.latest;
  }

  end(ticket: Ticket): void {
    ticket.isOver = true;
    this.#advance();
  }

  /**
   * Calls `send` as soon as all earlier tickets are over. Later ones do not wait for its result.
   */
  inOrder<Result>(ticket: Ticket, send: () => Promise<Result>): Promise<Result> {
    if (ticket.isOver) return send();
    return new Promise((resolve) => {
      ticket.send = () => resolve(send());
      this.#advance();
    });
  }

  #advance(): void {
    for (let ticket = this.#tickets[0]; ticket !== undefined; ticket = this.#tickets[0]) {
      if (!ticket.isOver && ticket.send === undefined) return;
      this.#tickets.shift();
      ticket.isOver = true;
      ticket.send?.();
    }
  }
}
