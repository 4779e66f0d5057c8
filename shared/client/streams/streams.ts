// The streams of one root client: it owns the writers, and the source of each stream that is read.
import { StreamSource, type View } from "./source.ts";
import type { StreamStore } from "./store.ts";
import { StreamWriters } from "./writers.ts";

interface Shared {
  readonly source: StreamSource;
  readers: number;
}

export class Streams {
  readonly writers: StreamWriters;
  readonly #store: StreamStore;
  readonly #sources = new Map<string, Shared>();

  /** The hidden prefix of the root client. */
  readonly prefix: string;

  constructor(store: StreamStore, prefix: string) {
    this.prefix = prefix;
    this.#store = store;
    this.writers = new StreamWriters(store, prefix);
  }

  /**
   * A source ends when its last reader has released it.
   * @param view All readers of a client must have the same one.
   */
  share(stream: string, view?: View): { readonly source: StreamSource; readonly release: () => void } {
    const known = this.#sources.get(stream);
    const shared =
      known?.source.hasFailed === false ? known : { source: new StreamSource(this.#store, stream, view), readers: 0 };
    this.#sources.set(stream, shared);
    shared.readers++;
    const release = (): void => {
      if (--shared.readers > 0) return;
      shared.source.close();
      if (this.#sources.get(stream) === shared) this.#sources.delete(stream);
    };
    return { source: shared.source, release };
  }
}
