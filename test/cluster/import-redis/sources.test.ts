// `import redis://…` with sources that are guarded, unusual, changing or broken.
import { execFile } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { PassThrough } from "node:stream";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { parseRedisUrl } from "../../../coordinator/shell/import/redis-url.ts";
import { OVERSIZED, SourceConnection } from "../../../coordinator/shell/redis/connection.ts";
import { runShell } from "../../../coordinator/shell/io/shell.ts";
import { request } from "../../coordinator/redis/talk.ts";
import { runWords, TextSink } from "../../coordinator/shell/run-shell.ts";
import { Authority } from "../../support/certificates.ts";
import { longTest } from "../../support/long.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { buildProgram } from "../../support/processes/node-process.ts";
import { SAVED_AS } from "../../support/saved-as.ts";
import {
  type Command,
  HAS_REDIS,
  send,
  type Server,
  startFake,
  startProxy,
  startRedis,
  startTarget,
  type Target,
} from "./setup.ts";

const RUNTIME = fileURLToPath(new URL("../../../runtime", import.meta.url));
const MEBIBYTE = 1024 * 1024;
const STREAM: Command = ["XADD", "events", "*", "a", "b"];

const withLogin = ({ url }: Server, login: string): string => url.replace("//", `//${login}@`);
const failure = (status: number, text: string) => ({ status, errors: expect.stringContaining(text) });

describe.skipIf(!HAS_REDIS)("an import from Redis", () => {
  let target: Target;
  let redis: Awaited<ReturnType<typeof startRedis>>;

  beforeAll(async () => {
    [target, redis] = await Promise.all([startTarget(), startRedis()]);
  });
  afterAll(() => Promise.all([target[Symbol.asyncDispose](), redis[Symbol.asyncDispose]()]));
  beforeEach(() => Promise.all([send(target, ["FLUSHALL"]), send(redis, ["FLUSHALL"], ["SET", "apple", "1"])]));

  /** Runs commands in Redis just before the import sends `name` for the nth time. */
  const changingAt = (name: string, nth: number, ...commands: Command[]): Promise<Server> => {
    let seen = 0;
    return startProxy(redis, (requests) =>
      requests.includes(`\n${name}\r`) && ++seen === nth ? send(redis, ...commands) : undefined,
    );
  };

  test("copies one database or all, can run again, and keeps values with --if-absent", async () => {
    await send(redis, ["SELECT", 3], ["SET", "pear", "2"]);
    expect((await target.run(`${redis.url}/3`)).output).toBe(`Imported 1 key from ${redis.url}/3.\n`);
    expect(await send(target, ["GET", "apple"], ["SELECT", 3], ["GETSET", "pear", "new"])).toEqual([null, "+OK", "2"]);
    expect(JSON.parse((await target.run(redis.url, "--if-absent", "--json")).output)).toEqual({
      status: "ok",
      source: redis.url,
      keys: 1,
      kept: 1,
      skipped: 0,
      skippedKeys: [],
      dryRun: false,
      warnings: [],
    });
    expect((await target.run(redis.url)).output).toBe(`Imported 2 keys from ${redis.url}.\n`);
    expect(await send(target, ["SELECT", 3], ["GET", "pear"])).toEqual(["+OK", "2"]);
  });

  test("names keys without their escape codes, and stores nothing", async () => {
    await send(redis, ["XADD", "\x1b[2J\xc2\x9b", "*", "a", "b"], ["SELECT", 1], ["SET", "\xff\x1b", ""]);
    expect(await target.run(redis.url)).toMatchObject({
      ...failure(2, "Error: 2 of 3 keys cannot be imported (nothing was stored); use --skip-unsupported"),
      output: String.raw`Keys that do not fit:
  type stream          db 0   "\u001b[2J\u009b"
  key is not UTF-8     db 1   "\xff\x1b"
`,
    });
    expect(await send(target, ["DBSIZE"])).toEqual([0]);
  });

  test("a terminal gets ten keys for each reason in 80 columns, a pipe all, and JSON 10,000", async () => {
    await send(redis, ["MSET", ...Array.from({ length: 10_001 }, (_, at) => [`${"\xff".repeat(30)}${at}`, ""]).flat()]);
    const output = Object.assign(new TextSink(), { isTTY: true, columns: 80 });
    await runWords(["import", redis.url, "--dry-run"], { ...target.shell, output });
    const lines = output.text.split("\n").map((line) => line.split("\u001b[K").at(-1) ?? "");
    expect(Math.max(...lines.map(({ length }) => length))).toBe(80);
    expect(lines[11]).toBe("  key is not UTF-8     … and 9991 more");
    expect((await target.run(redis.url, "--dry-run")).output.match(/not UTF-8/g)).toHaveLength(10_001);
    const { output: json } = await target.run(redis.url, "--dry-run", "--json");
    expect(JSON.parse(json)).toMatchObject({ status: "error", skipped: 10_001, skippedKeys: { length: 10_000 } });
  });

  test("leaves most of an oversized value in Redis, and reads a large one in pages", async () => {
    const fill =
      "for i = 1, 40 do redis.call('rpush', 'wide', string.rep('x', 500000)) end " +
      "for i = 1, 400 do redis.call('rpush', 'long', unpack({string.byte(string.rep('x', 1000), 1, -1)})) end " +
      "for i = 1, 40000 do redis.call('rpush', 'list', i) redis.call('sadd', 'set', 'm' .. i) end";
    await send(
      redis,
      ["EVAL", fill, 0],
      ["SETRANGE", "string", 20 * MEBIBYTE, "x"],
      ["SETRANGE", "full", MEBIBYTE - 1, "x"],
    );
    await send(redis, ["CONFIG", "RESETSTAT"]);
    const { output, errors } = await target.run(redis.url, "--skip-unsupported");
    expect(output.match(/(?<=value over 1.0 MiB +db 0 +")\w+/g)?.toSorted()).toEqual(["long", "string", "wide"]);
    expect(errors).toContain("changes are slow in 2 collections of more than 1000 members");
    const [stats] = await send(redis, ["INFO", "stats"]);
    expect(Number(/total_net_output_bytes:(\d+)/.exec(String(stats))?.[1])).toBeLessThan(10 * MEBIBYTE);
    const copied = await send(target, ["STRLEN", "full"], ["SCARD", "set"], ["LRANGE", "list", 0, -1]);
    expect(copied).toEqual([MEBIBYTE, 40_000, Array.from({ length: 40_000 }, (_, at) => `${at + 1}`)]);
  });

  test.each<[string, Command[], unknown[]]>([
    ["is deleted", [["DEL", "apple"]], ["+none", -2]],
    ["expires", [["PEXPIREAT", "apple", 1]], ["+none", -2]],
    [
      "becomes a list",
      [
        ["DEL", "apple"],
        ["RPUSH", "apple", "a"],
      ],
      ["+list", -1],
    ],
  ])("follows a key that %s while it is read", async (_what, commands, expected) => {
    await using source = await changingAt("GET", 2, ...commands);
    expect((await target.run(source.url)).status).toBe(0);
    expect(await send(target, ["TYPE", "apple"], ["PTTL", "apple"])).toEqual(expected);
  });

  test("names a key that outgrows the limit after the check, and exits with 1", async () => {
    await using source = await changingAt("GET", 2, ["SETRANGE", "apple", 3 * MEBIBYTE, "x"]);
    expect(await target.run(source.url)).toMatchObject({
      ...failure(1, "1 key changed after the check"),
      output: expect.stringContaining('value over 1.0 MiB   db 0   "apple"'),
    });
  });

  test("says how far it came if Redis closes the connection", async () => {
    await send(redis, ["SELECT", 1], ["SET", "pear", "2"]);
    let reads = 0;
    await using source = await startProxy(redis, (requests, client) => {
      if (requests.includes("\nGET\r") && ++reads % 4 === 0) client.destroy();
      return undefined;
    });
    expect(await target.run(source.url)).toMatchObject(failure(3, "It has stored at least 1 key."));
    const { output } = await target.run(source.url, "--json");
    expect(JSON.parse(output)).toMatchObject({ code: "NODE_UNREACHABLE", outcome: "unknown", keys: 1 });
  });

  test("says how far it came before it dies of SIGINT", async () => {
    buildProgram();
    await send(redis, ["SELECT", 1], ["SET", "pear", "2"]);
    let reads = 0;
    await using source = await startProxy(redis, (requests) => {
      if (!requests.includes("\nGET\r") || ++reads < 4) return undefined;
      running.child.kill("SIGINT");
      return new Promise(() => {});
    });
    const running = promisify(execFile)(
      process.execPath,
      [RUNTIME, "import", source.url, "--connect", target.address],
      { cwd: redis.folder },
    );
    await expect(running).rejects.toMatchObject({
      signal: "SIGINT",
      stderr: expect.stringContaining("It has stored at least 1 key. You can run it again."),
    });
  });

  test("names the largest collection as Redis does", async () => {
    await send(redis, ["SELECT", 3], ["RPUSH", "long", ...Array.from({ length: 1_001 }, () => "x")]);
    expect((await target.run(redis.url, "--dry-run")).errors).toContain('The largest is "long" in db 3, with 1001.');
  });

  test.each([
    ["", "You can run it again."],
    ["--dry-run", "Stopped."],
  ])("import %s stops at Ctrl-C, and keeps the password out of the history", async (option, message) => {
    const [input, output] = [new PassThrough(), new TextSink()];
    let isClosed = false;
    await using source = await startProxy(redis, (requests, client) => {
      if (!requests.includes("\nSCAN\r")) return undefined;
      client.on("close", () => (isClosed = true));
      input.write("\u0003");
      return soon(() => expect(output.text).toContain(message));
    });
    const historyFile = path.join(redis.folder, `history${option}`);
    const status = runShell({
      ...target.shell,
      input,
      output,
      errorOutput: output,
      isTerminal: true,
      color: false,
      historyFile,
    });
    input.write(`import ${withLogin(source, ":secret")} ${option}\n`);
    await soon(() => expect(isClosed).toBe(true));
    input.end("exit\n");
    await status;
    expect(fs.readFileSync(historyFile, "utf8")).toBe("exit\n");
    expect(await send(target, ["DBSIZE"])).toEqual([0]);
  });

  test("logs in, and never prints the password", async () => {
    const password = "s3cr/t@é %";
    await using guarded = await startRedis("--requirepass", password);
    const binary = Buffer.from(password).toString("latin1");
    await send(
      guarded,
      ["AUTH", binary],
      ["SET", "a", "1"],
      ["ACL", "SETUSER", "ann", "on", `>${binary}`, "~*", "+@all"],
    );
    const file = path.join(guarded.folder, "password");
    fs.writeFileSync(file, `${password}\r\n`);
    const encoded = encodeURIComponent(password);
    const cases: [status: number, text: string, ...words: string[]][] = [
      [0, "Imported 1 key", withLogin(guarded, `:${encoded}`)],
      [0, "Imported 1 key", withLogin(guarded, encoded)],
      [0, '"keys":1', withLogin(guarded, `ann:${encoded}`), "--json"],
      [0, "Imported 1 key", guarded.url, "--from-password-file", file],
      [0, "Imported 1 key", withLogin(guarded, "ann"), "--from-password-file", file],
      [3, "requires a password", guarded.url],
      [3, "refuses the login", withLogin(guarded, ":s3cr")],
      [2, "not both", withLogin(guarded, ":s3cr"), "--from-password-file", file],
      [2, "percent-encode", withLogin(guarded, `:${password}`)],
      [2, "query", `${guarded.url}?password=s3cr`],
      [2, "only takes URLs", withLogin(guarded, ":s3cr").replace("redis", "http")],
      [2, "no file", withLogin(guarded, ":s3cr").replace("//", "/")],
      [2, "unexpected word", "from", withLogin(guarded, ":s3cr")],
      [2, "no option", `--url=${withLogin(guarded, ":s3cr")}`],
      [2, "only works with a URL", file, "--skip-unsupported"],
      [2, "only works with a tab-separated file", guarded.url, "--escapes"],
    ];
    for (const [status, text, ...words] of cases) {
      const printed = await target.run(...words);
      expect([printed.status, printed.output + printed.errors]).toEqual([status, expect.stringContaining(text)]);
      expect(printed.output + printed.errors).not.toContain("s3cr");
    }
    await send(guarded, ["AUTH", binary], ["ACL", "SETUSER", "default", ">\xe9\xff"]);
    for (const contents of [
      ...SAVED_AS.map(([, encode]) => encode(`${password}\n`)),
      Buffer.of(0xe9, 0xff),
      `${password} \r\n\r\n`,
    ]) {
      fs.writeFileSync(file, contents);
      expect(await target.run(guarded.url, "--from-password-file", file)).toMatchObject({ status: 0 });
    }
  });

  test("logs in as a user without a password, also if the default user has none", async () => {
    await using guarded = await startRedis("--requirepass", "p");
    const addUser: Command = ["ACL", "SETUSER", "bob", "on", "nopass", "~a*", "+@all"];
    await send(guarded, ["AUTH", "p"], ["SET", "a", "1"], addUser);
    for (const login of ["bob", "bob:"])
      expect((await target.run(withLogin(guarded, login))).output).toContain("Imported 1 key");
    expect(await target.run(withLogin(guarded, "eve"))).toMatchObject(failure(3, "refuses the login"));
    await send(redis, ["SET", "pear", "2"], addUser);
    expect((await target.run(withLogin(redis, "bob"))).output).toContain("no permission");
  });

  test("reads a Redis that cannot save", async () => {
    await using full = await startRedis("--save", "3600", "1");
    fs.mkdirSync(path.join(full.folder, "dump.rdb"));
    await send(full, ["SET", "a", "1"], ["BGSAVE"]);
    await soon(async () => expect(String(await send(full, ["PING"]))).toMatch(/^-MISCONF/));
    for (const url of [full.url, withLogin(full, ":needless")])
      expect((await target.run(url)).output).toContain("Imported 1 key");
  });

  test("asks Redis to keep the idle times before it reads a key", async () => {
    let sent = "";
    await using source = await startProxy(redis, (requests) => void (sent += requests));
    expect(await target.run(source.url)).toMatchObject({ status: 0, errors: "" });
    expect(sent.slice(0, sent.indexOf("SCAN"))).toContain(request("CLIENT", "NO-TOUCH", "ON"));
  });

  test("does not skip the check for fields that expire if an ACL forbids it", async () => {
    // Redis 7.0 has no HPTTL, so a command that takes the same arguments gets its name.
    await using newer = await startRedis("--rename-command", "HMGET", "HPTTL");
    const rules = "on >p ~* +scan +type +hlen +hscan +pttl".split(" ");
    await send(newer, ["HSET", "pear", "a", "b"], ["ACL", "SETUSER", "ann", ...rules]);
    expect(await target.run(`${withLogin(newer, "ann:p")}/0`)).toMatchObject(failure(3, "refuses HPTTL"));
  });

  test("works with a user who may only read, and says what an ACL hides", async () => {
    const as = async (rules: string, database = "") => {
      await send(redis, ["ACL", "SETUSER", "ann", "reset", "on", ">p", ...rules.split(" ")]);
      return await target.run(withLogin(redis, "ann:p") + database);
    };
    await send(redis, ["SELECT", 2], ["HSET", "pear", "a", "b"]);
    expect(await as("~* +@read +select")).toMatchObject({
      ...failure(0, "refuses INFO"),
      output: expect.stringContaining("2 keys"),
    });
    expect(await as("~* +@read", "/0")).toMatchObject({ status: 0 });
    expect(await as("~* +@read")).toMatchObject(failure(3, "without SELECT 1;"));
    expect(await as("~* +@read +select|0 +select|1")).toMatchObject(failure(3, "without SELECT 2;"));
    expect(await as("~* +@read +info +select|1 +select|2")).toMatchObject(failure(3, "refuses SELECT 0 "));
    expect(await as("~* +@read +info")).toMatchObject(failure(3, "refuses SELECT 2 "));
    expect(await as("~* +@all -hscan")).toMatchObject(failure(3, "refuses HSCAN"));
    expect(await as("~a* +@all")).toMatchObject({
      status: 2,
      output: expect.stringMatching(/no permission +db 2 +"pear"/),
    });
  });

  test("verifies the certificate of rediss://, and presents its own", async () => {
    using authority = new Authority();
    const [own, client, port] = [authority.issue("subjectAltName=IP:127.0.0.1"), authority.issue(), await freePort()];
    await using secure = await startRedis(
      "--tls-port",
      `${port}`,
      "--tls-cert-file",
      own.cert,
      "--tls-key-file",
      own.key,
      "--tls-ca-cert-file",
      own.ca,
    );
    await send(secure, ["SET", "a", "1"]);
    const url = `rediss://127.0.0.1:${port}`;
    const ca = ["--from-tls-ca", client.ca];
    const all = [...ca, "--from-tls-cert", client.cert, "--from-tls-key", client.key];
    expect(await target.run(url, ...all)).toMatchObject({ status: 0, output: `Imported 1 key from ${url}.\n` });
    expect(await target.run(url)).toMatchObject(failure(3, "--from-tls-ca must contain the CA"));
    expect(await target.run(url, ...ca)).toMatchObject(failure(3, "--from-tls-cert"));
    expect(await target.run(`rediss://localhost:${port}`, ...all)).toMatchObject(
      failure(3, "a host that its certificate names"),
    );
    expect(await target.run(`redis://127.0.0.1:${port}`)).toMatchObject(failure(3, "use rediss://"));
    expect(await target.run(secure.url, ...ca)).toMatchObject(failure(2, "only works with rediss://"));
    expect(await target.run(url, ...all.with(-1, client.ca))).toMatchObject(failure(2, "in PEM"));
  });

  test("takes a replica only while it is in sync", async () => {
    await using primary = await startRedis("--repl-diskless-sync-delay", "0");
    await send(primary, ["SET", "a", "1"]);
    await using replica = await startRedis("--replicaof", "127.0.0.1", `${primary.port}`);
    await soon(async () => expect(String(await send(replica, ["INFO"]))).toContain("master_link_status:up"));
    expect((await target.run(replica.url)).output).toContain("Imported 1 key");
    await send(replica, ["REPLICAOF", "127.0.0.1", await freePort()]);
    expect(await target.run(replica.url)).toMatchObject(failure(2, "not in sync"));
  });

  test("refuses a Sentinel, and warns of a node of a Redis Cluster", async () => {
    await using sentinel = await startRedis("--sentinel");
    await send(sentinel, ["SENTINEL", "MONITOR", "main", "127.0.0.1", redis.port, 1]);
    expect(await target.run(sentinel.url)).toMatchObject(failure(2, `from the primary, 127.0.0.1:${redis.port}`));
    await using node = await startRedis("--cluster-enabled", "yes", "--cluster-port", `${await freePort()}`);
    expect(await target.run(node.url)).toMatchObject(failure(0, "Import each primary"));
  });

  test("explains how to import the files of Redis", async () => {
    await using saving = await startRedis("--appendonly", "yes", "--appendfsync", "always");
    await send(saving, STREAM, ["SAVE"]);
    const files = fs.readdirSync(path.join(saving.folder, "appendonlydir")).map((name) => `appendonlydir/${name}`);
    expect(files).toHaveLength(3);
    for (const file of ["dump.rdb", "appendonlydir", ...files])
      expect(await target.run(path.join(saving.folder, file))).toMatchObject(
        failure(2, "start a redis-server on a copy"),
      );
  });

  test.each([
    ["HTTP/1.1 400 Bad Request\r\n\r\n", 2, "does not answer like Redis"],
    ['{"status":"error"}\n', 2, "does not answer like Redis"],
    ["*1\r\n".repeat(10), 2, "does not answer like Redis"],
    ["x".repeat(70_000), 2, "does not answer like Redis"],
    ["-LOADING \x1b[2J\r\n", 3, String.raw`(LOADING \u001b[2J); try again`],
    ["$100\r\nshort", 3, "cannot connect"],
  ])("sends no password to a server with wrong answer %#", async (answer, status, text) => {
    let received = "";
    await using fake = await startFake((socket) =>
      socket.on("data", (data) => (received += String(data))).once("data", () => socket.end(answer)),
    );
    expect(await target.run(withLogin(fake, ":secret"))).toMatchObject(failure(status, text));
    expect(received).not.toContain("secret");
  });

  longTest("copies 100,000 keys", async () => {
    const fill = `for i = 1, 100000 do
      local key, add = 'key:' .. i, ({'hset', 'sadd', 'zadd', 'rpush'})[i % 10]
      if add == nil then redis.call('set', key, string.rep('x', 100))
      elseif i % 2 == 1 then for j = 1, 10 do redis.call(add, key, j, 'member' .. j) end
      else for j = 1, 10 do redis.call(add, key, 'member' .. j) end end
      if i % 3 == 0 then redis.call('expire', key, 86400) end
    end`;
    await send(redis, ["FLUSHALL"], ["EVAL", fill, 0]);
    buildProgram();
    const startedAt = performance.now();
    // In its own process, because the cluster needs this one's thread.
    const words = [RUNTIME, "import", redis.url, "--connect", target.address];
    const { stdout } = await promisify(execFile)(process.execPath, words, { cwd: redis.folder });
    expect(stdout).toBe(`Imported 100000 keys from ${redis.url}.\n`);
    console.log(`the import took ${Math.round(performance.now() - startedAt)} ms`);
  });

  test("gives up on a server that is silent", async () => {
    await using fake = await startFake(() => {});
    const connection = new SourceConnection(parseRedisUrl(fake.url), {}, 20);
    await expect(connection.call(["PING"], { bytesMax: 10 })).rejects.toThrow("no answer for 20 ms");
  });

  test("discards an oversized reply, and reads the next one", async () => {
    await send(redis, ["RPUSH", "list", ...Array.from({ length: 50 }, () => "x".repeat(10_000))]);
    const connection = new SourceConnection(parseRedisUrl(redis.url), {});
    const replies = await Promise.all([
      connection.call(["LRANGE", "list", "0", "-1"], { bytesMax: 100_000 }),
      connection.call(["LRANGE", "list", "0", "1"], { bytesMax: 10, stringBytesMax: 2 }),
    ]);
    connection.close();
    expect(replies).toEqual([OVERSIZED, ["xx", "xx"]]);
  });
});
