// The tutorial's `viewers.mjs`, with real connections and a real store.
import { once } from "node:events";
import fs from "node:fs";
import { createServer, get, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { compileFunction } from "node:vm";
import { expect, onTestFinished, test, vi } from "vitest";
import type { Transaction } from "../../shared/client/client.ts";
import { kv, useStore } from "../shared/client/collections/users.ts";
import { until } from "../support/polling.ts";
import { codeBlocks } from "./markdown.ts";

type AddViewer = (name: string, response: ServerResponse, watch: (signal: AbortSignal) => unknown) => Promise<void>;

const VIEWERS = 500;
const LARGE = "x".repeat(512 * 1024);

useStore();

function addViewerOfTutorial(): AddViewer {
  const text = fs.readFileSync(new URL("../../docs/tutorial.md", import.meta.url), "utf8");
  const block = codeBlocks({ path: "docs/tutorial.md", text }).find((one) => one.text.includes("function addViewer"));
  return compileFunction(`${block!.text.replace("export ", "")}; return addViewer;`)() as AddViewer;
}

class Viewer {
  /** The start of each page that it has read. */
  readonly pages: string[] = [];
  readonly message: IncomingMessage;

  constructor(message: IncomingMessage) {
    this.message = message.on("error", () => {});
  }

  read(): this {
    let rest = "";
    this.message.setEncoding("utf8").on("data", (text: string) => {
      const events = (rest + text).split("\n\n");
      rest = events.pop()!;
      this.pages.push(...events.map((event) => /^data: "([\w]*)/.exec(event)![1]!));
    });
    return this;
  }
}

/** A page shows the key that its path names. */
async function serve() {
  const addViewer = addViewerOfTutorial();
  const seen = { queries: 0, running: 0, responses: [] as ServerResponse[], errors: [] as unknown[] };
  const server = createServer(({ url = "" }, response) => {
    const read = async (tx: Transaction): Promise<string> => (await tx.get(url))!.text();
    async function* watch(signal: AbortSignal): AsyncGenerator<string> {
      seen.queries++;
      seen.running++;
      try {
        yield* kv.watchQuery(read, { signal });
      } finally {
        seen.running--;
      }
    }
    seen.responses.push(response);
    addViewer(url, response, watch).catch((error: unknown) => seen.errors.push(error));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(async () => {
    server.closeAllConnections();
    await once(server.close(), "close");
    await until("all queries have ended", () => seen.running === 0);
  });
  const { port } = server.address() as AddressInfo;
  const view = async (path: string): Promise<Viewer> => {
    const [message] = (await once(get({ host: "127.0.0.1", port, path, agent: false }), "response")) as [
      IncomingMessage,
    ];
    return new Viewer(message);
  };
  return { seen, view };
}

function allShow(viewers: readonly Viewer[], page: string): Promise<unknown> {
  return until(`all viewers show ${page}`, () => viewers.every(({ pages }) => pages.at(-1) === page));
}

test("500 viewers share one query, and one that never reads delays no other, and holds one page", async () => {
  const { seen, view } = await serve();
  await kv.put("/day", "first");
  const stalled = await view("/day");
  const viewers = [(await view("/day")).read()];
  const [ofStalled] = seen.responses as [ServerResponse];
  // The kernel's buffers take some megabytes.
  for (let number = 0; number < 40; number++) {
    await kv.put("/day", `large${number} ${LARGE}`);
    await allShow(viewers, `large${number}`);
  }
  await kv.put("/day", "small");
  await allShow(viewers, "small");
  while (viewers.length < VIEWERS - 1) viewers.push((await view("/day")).read());
  await allShow(viewers, "small");
  for (const page of ["one", "two", "newest"]) await kv.put("/day", page).then(() => allShow(viewers, page));
  expect(viewers.at(-1)!.pages).toEqual(["small", "one", "two", "newest"]);
  expect([seen.queries, ofStalled.writableNeedDrain]).toEqual([1, true]);
  expect(ofStalled.writableLength).toBeLessThan(2 * LARGE.length);

  await allShow([stalled.read()], "newest");
  expect(stalled.pages.at(-2)).toMatch(/^large/);
  for (const { message } of viewers) message.destroy();
  await kv.put("/day", "alone");
  await allShow([stalled], "alone");
  stalled.message.destroy();
  await until("the query has ended", () => seen.running === 0);
});

test("a viewer that has left before it is added, as during a login check, starts no query", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const request = get({ host: "127.0.0.1", port: (server.address() as AddressInfo).port }).on("error", () => {});
  const [, response] = (await once(server, "request")) as [IncomingMessage, ServerResponse];
  request.destroy();
  await once(response, "close");
  const watch = vi.fn(() => []);
  await addViewerOfTutorial()("/day", response, watch);
  expect(watch).not.toHaveBeenCalled();
});

test("an error ends the responses of its page only, and the next viewer begins a new query", async () => {
  const { seen, view } = await serve();
  await kv.putMany(["/day", "/other"].map((key) => [key, "first"]));
  const [other, ...ofDay] = [await view("/other"), await view("/day"), await view("/day")].map((one) => one.read());
  await kv.delete("/day");
  await until("both have ended", () => ofDay.every(({ message }) => message.complete));
  await kv.putMany(["/day", "/other"].map((key) => [key, "again"]));
  await allShow([other!, (await view("/day")).read()], "again");
  expect(seen).toMatchObject({ queries: 3, running: 2, errors: [expect.any(TypeError)] });
});
