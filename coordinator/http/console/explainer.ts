// Words the problems of the cluster for the console, with the same sentences and commands as `status`.

import { monotonicMs } from "../../../shared/process/clock.ts";
import type { Problem } from "../../../shared/protocol/problems.ts";
import type { Setup } from "../../diagnosis/commands.ts";
import { explain, type Explanation } from "../../diagnosis/explain.ts";

/** Finding the set-up lists directories, and each page asks several times a second. */
const SETUP_TTL_MS = 2_000;

export class Explainer {
  readonly #findSetup: () => Promise<Setup>;
  #found: { readonly setup: Promise<Setup>; readonly at: number } | undefined;

  constructor(findSetup: () => Promise<Setup>) {
    this.#findSetup = findSetup;
  }

  async explain(problems: readonly Problem[] = []): Promise<Explanation[]> {
    if (problems.length === 0) return [];
    const setup = await this.#setup();
    return problems.map((problem) => explain(problem, setup));
  }

  #setup(): Promise<Setup> {
    const now = monotonicMs();
    if (!this.#found || now - this.#found.at >= SETUP_TTL_MS) this.#found = { setup: this.#findSetup(), at: now };
    return this.#found.setup;
  }
}
