// The connections of this process's clients that the holder has not greeted yet.
//
// A busy holder accepts one connection per iteration of its event loop. If each attempt of a client
// opened another, it would only ever get to abandoned ones. So a dial outlives its attempt, and the
// next attempt continues it.

import { onAbort } from "../../../shared/client/waits/abort.ts";
import type { Transport } from "../../../shared/net/sockets.ts";
import type { SharedDirectory } from "./shared-directory.ts";

interface Dial {
  readonly address: string;
  readonly stop: AbortController;
  /** Undefined between two attempts. */
  deliver?: ((transport: Transport | undefined) => void) | undefined;
}

export class Dials {
  readonly #directory: SharedDirectory;
  readonly #open = new Set<Dial>();

  constructor(directory: SharedDirectory) {
    this.#directory = directory;
  }

  /** @returns undefined if the dial fails, or the signal ends this attempt */
  attempt(address: string, signal: AbortSignal): Promise<Transport | undefined> {
    const dial = [...this.#open].find((each) => each.address === address && !each.deliver) ?? this.#begin(address);
    return new Promise((resolve) => {
      const unsubscribe = onAbort(signal, () => dial.deliver?.(undefined));
      dial.deliver = (transport) => {
        dial.deliver = undefined;
        unsubscribe();
        resolve(transport);
      };
    });
  }

  cancelAll(): void {
    for (const { stop } of this.#open) stop.abort();
  }

  #begin(address: string): Dial {
    const dial: Dial = { address, stop: new AbortController() };
    const end = (transport: Transport | undefined): void => {
      this.#open.delete(dial);
      if (dial.deliver) dial.deliver(transport);
      else transport?.destroy();
    };
    this.#open.add(dial);
    this.#directory.link(address, dial.stop.signal).then(end, () => end(undefined));
    return dial;
  }
}
