// The tests answer every lookup themselves, without a DNS server.
import dns, { type LookupAddress } from "node:dns";
import fs from "node:fs";
import { promisify } from "node:util";
import { afterEach, expect, test, vi } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { cachingLookup, lookupAfresh } from "../../../shared/net/lookup.ts";
import { askNameServer, fullNames } from "../../../shared/net/name-server.ts";
import { FakeServer } from "../client/fake-server.ts";
import { followFakeTime } from "../../support/fake-time.ts";

afterEach(() => void vi.restoreAllMocks().useRealTimers());

const never = new Promise<never>(() => {});
const at = (address: string): LookupAddress[] => [{ address, family: 4 }];
const failure = (code: string): Error => Object.assign(new Error(code), { code });

/** A lookup whose answers the test gives, and the names that the system was asked for. */
function lookupWith(answers: (() => Promise<LookupAddress[]>)[], nameServer = () => never as Promise<LookupAddress[]>) {
  const asked: string[] = [];
  const system = (name: string): Promise<LookupAddress[]> => {
    asked.push(name);
    return answers.shift()?.() ?? never;
  };
  const lookup = cachingLookup({ system, nameServer });
  const find = (name: string) => promisify(lookup)(name, { all: true });
  return { asked, find };
}

test("a client finds a new leader that has moved, while the DNS server does not answer", async () => {
  followFakeTime();
  vi.useFakeTimers({ toFake: ["setInterval"] });
  const addresses = new Map([
    ["db1", "127.0.0.1"],
    ["db2", "127.0.0.2"],
  ]);
  let isMute = false;
  const answer = (name: string): Promise<LookupAddress[]> =>
    isMute ? never : Promise.resolve(at(addresses.get(name) ?? ""));
  vi.spyOn(dns.promises, "lookup").mockImplementation(answer as never);
  vi.spyOn(dns.promises.Resolver.prototype, "resolve4").mockRejectedValue(failure("ETIMEOUT"));
  const [first, second] = [await FakeServer.start(), await FakeServer.start()];
  const kv = await connect([`db1:${first.port}`, `db2:${second.port}`]);
  await kv.put("k", "1");

  addresses.set("db2", "127.0.0.1");
  vi.advanceTimersByTime(5_000);
  isMute = true;
  await first.stop();
  await kv.put("k", "2");
  expect(second.of("put")).toHaveLength(1);
  await kv.close();
  await second.stop();
});

test("a fresh lookup does not fall back on an earlier answer", async () => {
  vi.spyOn(dns.promises, "lookup")
    .mockResolvedValueOnce(at("127.0.0.1") as never)
    .mockRejectedValue(failure("EAI_AGAIN"));
  const find = () => promisify(lookupAfresh)("db1", { all: true });
  expect(await find()).toEqual(at("127.0.0.1"));
  await expect(find()).rejects.toMatchObject({ code: "EAI_AGAIN" });
});

test("a name has one lookup at a time, so one that gets no answer blocks only one thread", async () => {
  const { asked, find } = lookupWith([]);
  for (let dials = 0; dials < 20; dials++) void find("db1");
  void find("db2");
  expect(asked).toEqual(["db1", "db2"]);
});

test("a new address replaces the old one, which only counts while the DNS server has a problem", async () => {
  const { find } = lookupWith(
    [
      () => Promise.resolve(at("10.0.0.1")),
      () => Promise.resolve(at("10.0.0.2")),
      () => Promise.reject(failure("EAI_AGAIN")),
      () => Promise.reject(failure("ENOTFOUND")),
    ],
    () => Promise.reject(failure("ETIMEOUT")),
  );
  expect(await find("db1")).toEqual(at("10.0.0.1"));
  expect(await find("db1")).toEqual(at("10.0.0.2"));
  expect(await find("db1")).toEqual(at("10.0.0.2"));
  await expect(find("db1")).rejects.toThrow("ENOTFOUND");
  expect(await find("db1")).toEqual(at("10.0.0.2")); // no answer
});

test("if the system's lookup hangs, the DNS server is asked directly", async () => {
  const { find } = lookupWith([], () => Promise.resolve(at("10.0.0.3")));
  expect(await find("db1")).toEqual(at("10.0.0.3"));
});

test("the hosts file has priority over the DNS server, as for the system", async () => {
  const hosts = "# 10.0.0.9 db1\r\n10.0.0.1\tDB1.example db1 # db2\r\nfd00::1 db1\n10.0.0.2 db22\n";
  vi.spyOn(fs, "readFileSync").mockImplementation((file) => (String(file).endsWith("hosts") ? hosts : ""));
  vi.spyOn(dns.promises.Resolver.prototype, "resolve4").mockResolvedValue(["10.0.0.3"]);
  expect(await askNameServer("db1.EXAMPLE")).toEqual(at("10.0.0.1"));
  expect(await askNameServer("db1")).toEqual([...at("10.0.0.1"), { address: "fd00::1", family: 6 }]);
  expect(await askNameServer("localhost")).toEqual(at("127.0.0.1"));
  expect(await askNameServer("db2")).toEqual(at("10.0.0.3"));
});

test("short names are completed as the system does it", () => {
  const kubernetes = "nameserver 10.0.0.10\nsearch a.svc.cluster.local cluster.local\noptions ndots:5\n";
  expect(fullNames("db1.svc", kubernetes)).toEqual(["db1.svc.a.svc.cluster.local", "db1.svc.cluster.local", "db1.svc"]);
  expect(fullNames("db1.example", "search corp.example\n")).toEqual(["db1.example", "db1.example.corp.example"]);
  expect(fullNames("db1", "")).toEqual(["db1"]);
  expect(fullNames("db1.example.", kubernetes)).toEqual(["db1.example."]);
  expect(fullNames("db1", "search old.example\ndomain new.example\n")).toEqual(["db1.new.example", "db1"]);
  expect(fullNames("db1", "search .\n")).toEqual(["db1"]);
  expect(fullNames("db1.svc", "search a\n# options ndots:5\n")).toEqual(["db1.svc", "db1.svc.a"]);
});
