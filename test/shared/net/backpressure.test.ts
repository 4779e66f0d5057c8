// Backpressure: which connections are paused when memory is short, and which are closed. Most tests
// have fake connections, and the last two have real ones.
import { expect, onTestFinished, test, vi } from "vitest";
import { Backpressure, type PausableConnection } from "../../../shared/net/backpressure.ts";
import { until } from "../../support/polling.ts";
import { rawClient, recorderOf, testServer } from "./loopback.ts";

const KB = 1024;
const MB = 1024 * KB;

class FakeConnection implements PausableConnection {
  readonly peer: string;
  state: "open" | "paused" | "closed" = "open";

  constructor(peer: string) {
    this.peer = peer;
  }

  pause(): void {
    this.state = "paused";
  }

  resume(): void {
    this.state = "open";
  }

  destroy(): void {
    this.state = "closed";
  }
}

/** Rules whose connections close when the test ends, which stops their timer. */
function closedLater(options: ConstructorParameters<typeof Backpressure>[0]): Backpressure {
  const rules = new Backpressure(options);
  const received = vi.spyOn(rules, "received");
  onTestFinished(() => {
    for (const [connection] of received.mock.calls) rules.closed(connection);
  });
  return rules;
}

/** Rules that allow two requests of 1 MiB at a time. */
function fixture(): { readonly rules: Backpressure; readonly reports: string[]; use: number } {
  const reports: string[] = [];
  const shared = { reports, use: 0, rules: undefined as unknown as Backpressure };
  const report = ({ peer }: { readonly peer: string }, what: string): void => void reports.push(`${peer} ${what}`);
  shared.rules = closedLater({ bytesMax: 2 * MB, requestBytesMax: MB, inUse: () => shared.use, report });
  return shared;
}

const connections = (count: number): FakeConnection[] =>
  Array.from({ length: count }, (_, index) => new FakeConnection(`client ${index}`));
const states = (all: readonly FakeConnection[]): string => all.map(({ state }) => state).join(" ");

test("if too many large requests arrive, the later ones wait, and resume in order", () => {
  const { rules, reports } = fixture();
  const all = connections(4);
  for (const connection of all) rules.received(connection, 100 * KB, false);
  expect(states(all)).toBe("open open paused paused");
  expect(reports).toEqual(["client 2 must wait before it can send a large request"]);
  rules.received(all[1] as FakeConnection, 0, false); // its request is complete
  expect(states(all)).toBe("open open open paused");
  rules.closed(all[0] as FakeConnection);
  expect(states(all)).toBe("open open open open");
  for (const connection of all.slice(2)) rules.received(connection, 0, false);
  for (const connection of all.slice(1)) rules.received(connection, 100 * KB, false); // one has to wait again
  expect(reports).toHaveLength(1);
});

test("a request counts with its own size, once that is known to be above the usual one", () => {
  const { rules } = fixture();
  const all = connections(3);
  const [grown, announced, last] = all as [FakeConnection, FakeConnection, FakeConnection];
  rules.received(grown, 100 * KB, false);
  rules.received(grown, 1.5 * MB, true);
  rules.received(announced, 3 * MB, false);
  rules.received(last, 100 * KB, false);
  expect(states(all)).toBe("open paused paused");
  rules.closed(grown);
  expect(states(all)).toBe("open open paused");
  rules.closed(announced);
  expect(states(all)).toBe("open open open");
});

test("a client that begins its next large request has to wait behind others", () => {
  const { rules } = fixture();
  const all = connections(3);
  for (const connection of all) rules.received(connection, 100 * KB, false);
  expect(states(all)).toBe("open open paused");
  rules.received(all[0] as FakeConnection, 100 * KB, false); // the next one has begun
  expect(states(all)).toBe("paused open open");
});

test("requests that are being processed count, too, and small requests never wait", () => {
  const shared = fixture();
  const [large, small] = connections(2) as [FakeConnection, FakeConnection];
  shared.use = 2 * MB;
  shared.rules.received(large, 100 * KB, false);
  shared.rules.received(small, 60 * KB, false);
  expect(states([large, small])).toBe("paused open");
  shared.use = 0;
  shared.rules.resumeWaiting();
  expect(large.state).toBe("open");
});

test("even if one request exceeds the limit, one at a time is read", () => {
  const shared = fixture();
  const report = (): void => {};
  const tight = closedLater({ bytesMax: KB, requestBytesMax: MB, inUse: () => shared.use, report });
  const all = connections(2);
  for (const connection of all) tight.received(connection, 100 * KB, false);
  expect(states(all)).toBe("open paused");
});

test("while a client does not read its answers, the server does not read its requests", async () => {
  const report = (): void => {};
  const backpressure = new Backpressure({ bytesMax: 64 * MB, requestBytesMax: MB, inUse: () => 0, report });
  await using server = await testServer({ backpressure });
  const client = await rawClient(server);
  const recorder = await recorderOf(server);
  const value = "v".repeat(MB);
  recorder.onLine = ({ id }) => recorder.connection.send({ id, value });
  client.socket.pause();
  for (let id = 1; id <= 12; id++) client.socket.write(`{"id":${id}}\n`);
  await until("all requests have come", () => recorder.events.length === 12 && recorder.connection.isPaused);
  expect(recorder.connection.bufferedBytes).toBeLessThan(3 * MB);
  client.socket.write('{"id":13}\n');
  client.socket.resume();
  await until("all answers", () => client.text().length > 13 * MB);
  const ids = client
    .text()
    .trim()
    .split("\n")
    .map((line) => (JSON.parse(line) as { readonly id: number }).id);
  expect(ids).toEqual(Array.from({ length: 13 }, (_, index) => index + 1));
  expect(recorder.connection.isPaused).toBe(false);
});

test("input waits for time to parse it, unless it is small, and is served before its end", async () => {
  const backpressure = new Backpressure({ bytesMax: 64 * MB, requestBytesMax: MB, inUse: () => 0, report: () => {} });
  const hasTimeLeft = vi.spyOn(backpressure.parsing, "hasTimeLeft").mockReturnValue(false);
  const waits = vi.spyOn(backpressure.parsing, "wait");
  await using server = await testServer({ backpressure });
  const flooding = await rawClient(server);
  const recorder = await recorderOf(server);
  const requests = Array.from({ length: 500 }, (_, id) => ({ id }));
  flooding.socket.end(requests.map((request) => `${JSON.stringify(request)}\n`).join(""));
  await until("the input and its end wait", () => waits.mock.calls.length === 2);
  const small = await rawClient(server);
  small.socket.write('{"id":1}\n');
  await until("the answer to the small request", () => small.text() !== "");
  expect(recorder.events).toEqual([]);
  expect(recorder.connection.heldBytes).toBeGreaterThan(4 * KB);
  hasTimeLeft.mockRestore();
  backpressure.parsing.hasTimeLeft(); // begins a slice
  await until("the end of the connection", flooding.ended);
  expect(recorder.events).toEqual(requests);
  expect(flooding.text().trim().split("\n")).toHaveLength(requests.length);
});
