// The watches, live copies and stream readers that end when a client closes. They include those of
// the clients that `prefix` has derived from it.

interface Closable {
  close(): void;
}

export class OwnedWatches {
  readonly #parent: OwnedWatches | undefined;
  readonly #watches = new Set<Closable>();

  constructor(parent: OwnedWatches | undefined) {
    this.#parent = parent;
  }

  add(watch: Closable): void {
    this.#watches.add(watch);
    this.#parent?.add(watch);
  }

  delete(watch: Closable): void {
    this.#watches.delete(watch);
    this.#parent?.delete(watch);
  }

  close(): void {
    for (const watch of this.#watches) watch.close();
  }
}
