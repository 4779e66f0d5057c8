// A loop over a live list, which keeps its last page. It may be slow, and it changes its records.
import type { RecordPage } from "../../../../shared/client/collections/model/types.ts";
import type { KvError } from "../../../../shared/errors.ts";
import type { Fields } from "../../../../shared/json.ts";
import { sleep } from "../application.ts";
import { asResult } from "./library-calls.ts";

type Pages = AsyncGenerator<RecordPage<Fields>, void, undefined>;

export class Viewer implements AsyncDisposable {
  /** As JSON. Undefined before the first. */
  page: string | undefined;
  /** What has ended the loop. */
  error: KvError | undefined;
  readonly #pages: Pages;
  readonly #loop: Promise<unknown>;

  constructor(pages: Pages, pauseMs = 0) {
    this.#pages = pages;
    this.#loop = this.#follow(pauseMs).catch((error: unknown) => (this.error = asResult(error)));
  }

  async #follow(pauseMs: number): Promise<void> {
    for await (const page of this.#pages) {
      this.page = JSON.stringify(page);
      for (const record of page.items) Object.assign(record, { id: "changed" });
      if (pauseMs > 0) await sleep(pauseMs);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#pages.return(), this.#loop]);
  }
}
