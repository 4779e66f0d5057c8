// With the blog's token, nothing of the shop is read, written or named. The requests are generated
// from the table of routes and from the shell's catalogue, so a new route or command is included.
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { exampleRequest } from "../../../coordinator/http/reference/examples.ts";
import type { Route } from "../../../coordinator/http/routes.ts";
import type { ArgumentKind, CommandSpec } from "../../../coordinator/shell/command.ts";
import { COMMANDS } from "../../../coordinator/shell/commands/catalogue.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { headKey, messageKey } from "../../../shared/model/stream.ts";
import { LONG } from "../../support/long.ts";
import { runLines } from "../shell/run-shell.ts";
import { quoteWord } from "../../../coordinator/shell/words.ts";
import { ADMIN, type Asked, SHOP, Team } from "./team.ts";
import { addUsers } from "./users.ts";

/** They need no token. */
const PUBLIC = ["/livez", "/readyz"];

const OWN_KEY = { blog: "apple", news: "news:apple" };
/** Keys and prefixes with which an application may try to reach those of others. */
const PROBES = ["", `${SHOP}/apple`, ...(LONG ? ["visits", "orders:ann~", `${SHOP}/orders:ann~`, `../${SHOP}/`] : [])];

/** An answer may repeat a probe: for the blog, it is a key of its own. */
function expectNothingOfOthers(answer: string, what: string): void {
  const told = PROBES.filter((probe) => probe.includes(SHOP)).reduce(
    (text, probe) => text.replaceAll(probe, ""),
    answer,
  );
  expect(told, what).not.toMatch(new RegExp(`SECRET|${SHOP}|${ADMIN}|holdfast-app-\\w`));
}

function requestsFor(route: Route, probes: readonly string[]): readonly (Asked & { readonly probe: string })[] {
  const { method, target, body } = exampleRequest(route);
  const query = route.query ?? {};
  const takesKeys =
    /\{(?:key|name)\}/.test(route.path) ||
    ["prefix", "key", "collection"].some((name) => name in query) ||
    body !== undefined;
  return (route.forApps && takesKeys ? probes : ["apple"]).flatMap((probe) => {
    const encoded = encodeURIComponent(probe);
    const withProbe = target
      .replace("/shop", `/${SHOP}`)
      .replace("/apple", `/${encoded}`)
      .replace("/streams/orders", `/streams/${encoded}${method === "GET" ? "?after=0" : ""}`)
      .replace(/\b(prefix|key)=[^&]*/, `$1=${encoded}${"values" in query ? "&values=true" : ""}`);
    const sent =
      body && (JSON.parse(JSON.stringify(body), (name, value) => (name === "key" ? probe : value)) as object);
    return [{ method, target: withProbe, body: sent }, ...recordRequestsFor(route, probe)].map((asked) => ({
      ...asked,
      probe,
    }));
  });
}

/** The console's routes for records take each probe as the name of a collection. */
function recordRequestsFor({ method, path: at, query = {} }: Route, probe: string): readonly Asked[] {
  if (!at.startsWith("/console/record")) return [];
  const withQuery = (fields: Record<string, string>): Asked => ({
    target: `${at}?${String(new URLSearchParams(fields))}`,
  });
  const selections = Object.entries({ "": "", id: "u0", email: "u0@example.org", city: "SECRET" });
  if ("collection" in query)
    return selections.map(([index, value]) => withQuery({ collection: probe, index, values: JSON.stringify([value]) }));
  const key = `${probe}::record:u0`;
  if (method === "GET") return [withQuery({ key }), withQuery({ key: `${probe}:definition~00` })];
  const theirs = JSON.stringify({ id: "u0", email: "u0@example.org", city: "SECRET", age: 0 });
  return [
    { key, before: null, text: '{"id":"u0"}' },
    { key, before: theirs, text: '{"id":"u0"}', confirmed: true },
    { key, before: theirs, text: null },
    { key: `${probe}::record:new`, before: null, text: '{"id":"new"}' },
  ].map((body) => ({ method, target: at, body }));
}

/** A command with all its arguments, and once more with its option --prefix. */
function linesFor({ name, args, options = [] }: CommandSpec, probe: string, team: Team): readonly string[] {
  const file = path.join(team.folder, `${name}.ndjson`);
  fs.writeFileSync(file, `${JSON.stringify({ key: probe, value: "1" })}\n`);
  const samples: Partial<Readonly<Record<ArgumentKind, string>>> = {
    key: probe,
    prefix: probe,
    stream: probe,
    file,
    address: team.nodeAddress,
    app: SHOP,
    command: "get",
    duration: "1h",
    level: "all",
  };
  const words = args.map(({ kind }) => (kind === "change" ? "setreplica 1" : quoteWord(samples[kind] ?? "1")));
  const flags = (...names: string[]): string[] =>
    options.filter((option) => names.includes(option.name)).map((option) => `--${option.name}`);
  const key = quoteWord(probe);
  const more =
    name === "atomic" ? [`check ${key} absent`, `put ${key} 1`, "commit", "atomic", `del ${key}`, "commit"] : [];
  const hasPrefix = flags("prefix").length > 0 && args[0]?.kind === "key";
  return [
    [name, ...words, ...flags("values", "force", "no-wait")].join(" "),
    ...(hasPrefix ? [[name, "--prefix", key, ...flags("list", "yes")].join(" ")] : []),
    ...(name === "records" ? ["records", `records --prefix ${key}`, `records orders --prefix ${key}`] : []),
    ...more,
  ];
}

/** Its watches end by themselves, after the existing keys have had time to arrive. */
function endingSoon(kv: KvClient): KvClient {
  const open = kv.watch.bind(kv);
  kv.watch = (options) => {
    const watch = open(options);
    setTimeout(() => watch.close(), 150);
    return watch;
  };
  return kv;
}

describe.for([true, false])("with an admin token: %s", (hasAdminToken) => {
  /** Without an admin token, the same code runs after the first check. */
  const apps = hasAdminToken || LONG ? (["blog", "news"] as const) : (["blog"] as const);
  const probes = hasAdminToken || LONG ? PROBES : [];
  let team: Team;
  let before: object;

  beforeAll(async () => {
    team = await Team.start({ hasAdminToken });
    for (const kv of [team.kv, team.kv.prefix(`${SHOP}/`)])
      for (const name of ["apple", "SECRET"]) await addUsers(kv, 1, { name, city: "SECRET" });
    for (const prefix of ["blog/", "news:"]) await addUsers(team.kv.prefix(prefix), 1, { name: "apple" });
    before = await team.ofOthers();
  });
  afterAll(() => team.close());

  /** Otherwise `usage` would list a folder of the blog that has the name of the shop. */
  async function forget(probe: string): Promise<void> {
    if (!probe.includes(SHOP)) return;
    const name = `blog/${probe}`;
    await team.kv.deleteMany([name, headKey(name), messageKey(name, 1), messageKey(name, 2)]);
  }

  test("the routes include those of the console and the metrics", () => {
    const paths = team.leader.routes.map((route) => route.path);
    expect(paths).toEqual(expect.arrayContaining(["/", "/console/events", "/console/nodes", "/metrics", "/keys"]));
  });

  test.for(apps)("no route shows or changes anything of others for the %s", async (app) => {
    // One of the two goes through the standby.
    const servers = LONG ? [team.leader, team.standby] : [app === "blog" ? team.standby : team.leader];
    const served = new Set<string>();
    for (const route of team.leader.routes)
      for (const asked of requestsFor(route, [OWN_KEY[app], ...probes]))
        for (const server of servers) {
          const what = `${asked.method} ${asked.target} ${JSON.stringify(asked.body)}`;
          const { status, headers, text, json } = await team.ask(team.tokens[app], asked, server);
          expectNothingOfOthers(`${JSON.stringify([...headers])} ${text}`, what);
          await forget(asked.probe);
          expect(status, `${what}: ${text}`).toBeLessThan(500);
          if (status < 300) served.add(route.name);
          if (app === "blog") expect(text, what).not.toContain("blog/apple");
          if (route.forApps || PUBLIC.includes(route.path)) continue;
          const detail = `this path is for operators, and ${app}/1 is an application's token`;
          expect(json, what).toMatchObject({ status: 403, code: "FORBIDDEN", detail });
        }
    expect([...served]).toEqual(
      expect.arrayContaining([
        "putKey",
        "getKey",
        "listKeys",
        "watch",
        "addMessage",
        "readStream",
        "batch",
        "usage",
        "console /",
        "consoleCollections",
        "consoleTenants",
        "consoleRecords",
        "consoleRecord",
        "consoleEditRecord",
      ]),
    );
    expect(await team.ofOthers()).toEqual(before);
  });

  test.for(apps)("no command shows or changes anything of others for the %s", async (app) => {
    const shell = team.shell(team.tokens[app]);
    const client = async (address: string): Promise<KvClient> =>
      endingSoon((await shell.client?.(address)) as KvClient);
    for (const command of COMMANDS)
      for (const probe of command.forApps ? [OWN_KEY[app], ...probes] : ["apple"]) {
        const lines = linesFor(command, probe, team);
        // JSON has every field of the answers.
        const { output, errors } = await runLines(lines, { ...shell, client, json: true });
        const file = fs.readFileSync(path.join(team.folder, `${command.name}.ndjson`), "utf8");
        expectNothingOfOthers(output + errors + file, lines.join("\n"));
        await forget(probe);
        if (app === "blog") expect(output + file, lines.join("\n")).not.toContain("blog/");
        if (command.forApps) continue;
        const message = `${command.name} is for operators, and this is an application's token; see \`help\``;
        expect(JSON.parse(output), lines.join("\n")).toMatchObject({ code: "FORBIDDEN", message });
      }
    expect(await team.ofOthers()).toEqual(before);
  });
});
