// `GET /watch`: the changes of keys as server-sent events.
import { connect } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parseAddress } from "../../../shared/model/address.ts";
import { always, closeAll, RestCluster, serveFake } from "./rest.ts";

let cluster: RestCluster;

beforeAll(async () => {
  cluster = await RestCluster.start(3);
});
afterAll(closeAll);

/** Reads events as `EventSource` does, until their text contains `last`. */
async function eventsUntil(last: string, target: string, headers: Record<string, string> = {}): Promise<string> {
  const ending = new AbortController();
  const asked = { headers: { accept: "text/event-stream", ...headers }, signal: ending.signal };
  const { body } = await fetch(cluster.api.server.url + target, asked);
  let text = "";
  for await (const chunk of body ?? []) {
    text += new TextDecoder().decode(chunk as Uint8Array);
    if (text.includes(last)) break;
  }
  ending.abort();
  return text;
}

test("the stream begins with the existing keys, and a client that reconnects resumes from its last event", async () => {
  await cluster.api.put("/keys/app:1", { value: "one" });
  await cluster.api.put("/keys/other", { value: "x" });
  const first = await eventsUntil("event: position", "/watch?prefix=app:");
  expect(first).toContain('event: reset\ndata: {}\n\ndata: {"key":"app:1","value":"one","version":');
  expect(first).not.toContain("other");
  const id = /id: (\S+)\nevent: position/.exec(first)?.[1] ?? "";
  await cluster.api.put("/keys/app:2", { value: "two\nlines" });
  await cluster.api.ask("DELETE", "/keys/app:1");
  const again = await eventsUntil("event: position", "/watch?prefix=app:&since=now", { "last-event-id": id });
  expect(again).not.toContain("reset");
  expect(again).toContain('{"key":"app:2","value":"two\\nlines"');
  expect(again).toContain('{"key":"app:1","value":null');
});

test("a stream from now on has a position before its first change", async () => {
  let isWriting = true;
  const write = async (): Promise<void> => {
    while (isWriting) await cluster.api.put("/keys/busy:1", { value: "one" });
  };
  const writers = Promise.all([write(), write()]);
  const texts: string[] = [];
  for (let run = 0; run < 5; run++) texts.push(await eventsUntil('"busy:1"', "/watch?prefix=busy:&since=now"));
  isWriting = false;
  await writers;
  for (const text of texts) expect(text).toMatch(/^retry: \d+\n\nid: \S+\nevent: position/);
});

// After an error, EventSource never connects again.
test.each(["", "&since=now"])(
  "a browser whose last event is from another cluster gets the present keys %s",
  async (since) => {
    await cluster.api.put("/keys/new:1", { value: "one" });
    const text = await eventsUntil("event: position", `/watch?prefix=new:${since}`, {
      "last-event-id": "3.17-5f0c2a91",
    });
    expect(text).toContain('event: reset\ndata: {}\n\ndata: {"key":"new:1","value":"one"');
  },
);

test.each([
  ["/watch", ""],
  ["/watch?since=now", "all"],
])("a reset of %s replaces the client's last id", async (target, id) => {
  const api = await serveFake(always({ status: "ok", reset: true }));
  const { body } = await fetch(api.server.url + target, { headers: { "last-event-id": "3.17-5f0c2a91" } });
  await api.server.close();
  expect(await new Response(body).text()).toBe(`retry: 500\n\nid: ${id}\nevent: reset\ndata: {}\n\n`);
});

test("watches end with their connection, also before their first line, and when pipelined", async () => {
  let watches = 0;
  const api = await serveFake(() => ({ send: () => ++watches > 0, close: () => void watches-- }));
  const client = connect(parseAddress(api.server.address));
  client.write("GET /watch HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(3));
  await expect.poll(() => watches).toBe(3);
  client.destroy();
  await expect.poll(() => watches).toBe(0);
});

test("a malformed cursor is refused, and HEAD does not wait for changes", async () => {
  expect((await cluster.api.get("/watch?since=yesterday")).json).toMatchObject({ code: "BAD_REQUEST" });
  expect((await fetch(`${cluster.api.server.url}/watch`, { method: "HEAD" })).status).toBe(200);
});
