// Runs asynchronous calls one at a time, in order. A failure does not affect the later ones.

export class Sequence {
  #last: Promise<unknown> | undefined;
  #unfinished = 0;

  get isIdle(): boolean {
    return this.#unfinished === 0;
  }

  /** @param call Begins synchronously if no other is unfinished. It must not throw, but reject. */
  run<Result>(call: () => Promise<Result>): Promise<Result> {
    const run = (): Promise<Result> => call().finally(() => this.#unfinished--);
    const result = this.#unfinished++ > 0 && this.#last ? this.#last.then(run, run) : run();
    this.#last = result;
    return result;
  }
}
