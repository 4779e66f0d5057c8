// Server-sent events, as three implementations of `EventSource` read them. A proxy holds each of
// their requests until the test lets it pass, and cuts the response after a chosen event.
import { once } from "node:events";
import fs from "node:fs";
import { createServer, get as httpGet, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import os from "node:os";
import path from "node:path";
import { text as textOf } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { open } from "../../coordinator/embedded/embedded.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import { soon } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { CHROMIUM, openBrowser } from "../support/processes/browser.ts";
import { FIREFOX, openInFirefox } from "../support/processes/firefox.ts";
import { HAS_PACKAGES, load } from "./packages.ts";

const STREAM = "/streams/feed";
const NEW_KEYS = "/watch?prefix=flag:&since=now";
const ALL_KEYS = "/watch?prefix=all:";
const ALL_THEN_NEW = "/watch?prefix=all:&since=now";
const TARGETS = [STREAM, NEW_KEYS, ALL_KEYS, ALL_THEN_NEW];

/** Like a page that only knows `onmessage`. It reports all that it has received so far. */
const PAGE = `<!doctype html><script>
for (const target of ${JSON.stringify(TARGETS)}) {
  const messages = [];
  let reported = Promise.resolve();
  new EventSource(target).onmessage = ({ data }) => {
    messages.push(data);
    reported = reported.then(() => fetch("/report", { method: "POST", body: JSON.stringify([target, messages]) }));
  };
}
</script>`;

interface Passing {
  /** The response ends after the first event that matches. */
  readonly until: RegExp;
  /** Sent to Holdfast instead of the client's target and id. */
  readonly instead?: string;
}

class Proxy {
  /** By target: what `onmessage` has received. */
  readonly messages = new Map<string, readonly string[]>();
  readonly #held = new Map<string, ServerResponse>();
  readonly #server = createServer((request, response) => void this.#serve(request, response));

  async listen(): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  /** Serves the client's next connection. Returns the `Last-Event-ID` that it has sent. */
  async pass(port: number, target: string, { until, instead }: Passing): Promise<string | undefined> {
    const response = await soon(() => this.#held.get(target) ?? expect.unreachable(`no request for ${target}`));
    this.#held.delete(target);
    const lastId = response.req.headers["last-event-id"] as string | undefined;
    const resumed = lastId === undefined || instead !== undefined ? {} : { "last-event-id": lastId };
    const headers = { ...resumed, accept: response.req.headers.accept };
    const request = httpGet({ host: "127.0.0.1", port, path: instead ?? target, headers, agent: false });
    const [answer] = (await once(request, "response")) as [IncomingMessage];
    let text = "";
    for await (const chunk of answer.setEncoding("utf8")) {
      text += String(chunk);
      const events = text.match(/[^]*?\n\n/g) ?? [];
      const last = events.findIndex((event) => until.test(event));
      if (last < 0) continue;
      const passed = events
        .slice(0, last + 1)
        .join("")
        .replaceAll(/^retry: \d+$/gm, "retry: 1"); // no pause
      response.writeHead(200, { "content-type": "text/event-stream" }).end(passed);
      return lastId;
    }
    throw new Error(`the response has ended early: ${text}`);
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { url = "" } = request;
    if (TARGETS.includes(url)) return void this.#held.set(url, response);
    if (url === "/report") this.messages.set(...(JSON.parse(await textOf(request)) as [string, string[]]));
    response.writeHead(200, { "content-type": "text/html" }).end(url === "/" ? PAGE : "");
  }
}

type Stop = () => unknown;
type Start = (url: string, proxy: Proxy) => Stop | Promise<Stop>;

interface Source {
  addEventListener(name: "message", listener: (event: { readonly data: string }) => void): void;
  close(): void;
}

const inPackage: Start = (url, { messages }) => {
  const { EventSource } = load<{ EventSource: new (url: string) => Source }>("eventsource");
  const sources = TARGETS.map((target) => {
    const source = new EventSource(url + target);
    source.addEventListener("message", ({ data }) => messages.set(target, [...(messages.get(target) ?? []), data]));
    return source;
  });
  return () => sources.forEach((source) => source.close());
};

const inChromium: Start = async (url) => {
  const browser = await openBrowser();
  await (await browser.newPage()).goto(url, { waitUntil: "commit" });
  return () => browser.close();
};

const CLIENTS: readonly (readonly [name: string, isInstalled: boolean, start: Start])[] = [
  ["the package eventsource", HAS_PACKAGES, inPackage],
  ["Firefox", FIREFOX !== undefined, openInFirefox],
  ["Chromium", CHROMIUM !== undefined, inChromium],
];

for (const [name, isInstalled, start] of CLIENTS)
  describe.skipIf(!isInstalled)(`${name} misses nothing`, () => {
    const proxy = new Proxy();
    let folder: string;
    let port: number;
    let kv: KvClient;
    let stop: Stop;

    beforeAll(async () => {
      folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-events-"));
      port = await freePort();
      kv = await open(folder, { ...PATIENT, http: port });
      await kv.put("all:a", "1");
      stop = await start(await proxy.listen(), proxy);
    });
    afterAll(async () => {
      await stop();
      proxy.close();
      await kv.close();
      fs.rmSync(folder, { recursive: true, force: true });
    });

    const received = (target: string): unknown[] =>
      (proxy.messages.get(target) ?? []).map((data) => JSON.parse(data) as unknown);

    test.each([
      [STREAM, () => kv.stream("feed").add("meanwhile"), "meanwhile"],
      [NEW_KEYS, () => kv.put("flag:a", "meanwhile"), { key: "flag:a", value: "meanwhile" }],
    ])("of %s if it reconnects before the first message", async (target, write, message) => {
      await proxy.pass(port, target, { until: /^id: /m });
      await write();
      expect(await proxy.pass(port, target, { until: /meanwhile/ })).toMatch(/^\d/);
      await soon(() => expect(received(target)).toMatchObject([message]));
    });

    test("if the listing after a reset is cut short", async () => {
      await proxy.pass(port, ALL_KEYS, { until: /^id: \d/m });
      expect(await proxy.pass(port, ALL_KEYS, { until: /reset/, instead: ALL_KEYS })).toMatch(/^\d/);
      expect(await proxy.pass(port, ALL_KEYS, { until: /^id: \d/m })).toBeUndefined();
      await soon(() => expect(received(ALL_KEYS)).toMatchObject([{ key: "all:a" }, { key: "all:a" }]));
    });

    test("if that happens to a watch that began with since", async () => {
      await proxy.pass(port, ALL_THEN_NEW, { until: /^id: \d/m });
      await proxy.pass(port, ALL_THEN_NEW, { until: /reset/, instead: `${ALL_KEYS}&since=all` });
      await proxy.pass(port, ALL_THEN_NEW, { until: /^id: \d/m });
      await soon(() => expect(received(ALL_THEN_NEW)).toMatchObject([{ key: "all:a" }]));
    });
  });
