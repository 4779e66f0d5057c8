// Keeps the messages of one connection in order, and behind its earlier requests.
//
// Pipelined requests run concurrently. But a subscriber that reacts to a message must find what
// the publisher wrote before it. So each request takes a turn, and its messages leave once all
// earlier requests have ended or sent theirs. Only messages wait: a pipeline that alternates
// between SET and PUBLISH still runs its writes concurrently.

export interface Turn {
  /** Whether the request has ended, or has sent its messages. */
  isOver: boolean;
  /** Sends its messages. Set when they are ready. */
  send: (() => void) | undefined;
}

export class PublishOrder {
  /** The turn of the request that began last. */
  latest: Turn = { isOver: true, send: undefined };
  /** In the order of the requests, from the first one that is not over. */
  readonly #turns: Turn[] = [];

  begin(): Turn {
    this.latest = { isOver: false, send: undefined };
    this.#turns.push(this.latest);
    return this.latest;
  }

  end(turn: Turn): void {
    turn.isOver = true;
    this.#advance();
  }

  /** Calls `send` as soon as all earlier turns are over. Later turns do not wait for its result. */
  inTurn<Result>(turn: Turn, send: () => Promise<Result>): Promise<Result> {
    if (turn.isOver) return send();
    return new Promise((resolve) => {
      turn.send = () => resolve(send());
      this.#advance();
    });
  }

  #advance(): void {
    for (let turn = this.#turns[0]; turn !== undefined; turn = this.#turns[0]) {
      if (!turn.isOver && turn.send === undefined) return;
      this.#turns.shift();
      turn.isOver = true;
      turn.send?.();
    }
  }
}
