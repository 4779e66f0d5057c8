// What `./runtime` answers before it starts a server: help, and refusals. With real processes.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { programEnv } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { RUNTIME, runtime, useProjects } from "./commands.ts";

useProjects();

test.each([
  ["--version", 0, /^\d+\.\d+\.\d+\n$/],
  ["--help", 0, /^Usage: runtime \[command\] \[options\]\n\nCommands:\n[^]* {2}--port <port>/],
  ["up --help", 0, /^Usage: runtime up \[options\]\n[^]* {2}--nodes <count>/],
  ["redis --help", 0, / {2}--port <port> +port for Redis clients \(default: 6379\)\n/],
  ["get --help", 0, /^get <key> \[one\|quorum\|all\] \[--raw\]\n/],
  ["up foo", 2, /^runtime: up does not take foo; see \.\/runtime up --help\n$/],
  ["up --nodes x", 2, /\nSee \.\/runtime up --help\.\n$/],
  ["del a --port 7402", 2, /^runtime: del does not take --port\.\nTo name a cluster, use --connect /],
  ["dwon", 2, /^runtime: unknown command: dwon; did you mean down\?\n$/],
  ["put a -- --b c", 2, /^Error: c is not a consistency level /],
])("`runtime %s` ends with %i and says what fits it", async (line, expected, words) => {
  const { out, err, status } = await runtime(line.split(" "));
  expect(status === 0 ? out : err).toMatch(words);
  for (const text of out.split("\n")) expect(text.length, text).toBeLessThanOrEqual(80);
  expect(status).toBe(expected);
});

test("an argument that is not UTF-8 is refused, and U+FFFD is not", () => {
  const run = (bytes: string) =>
    spawnSync("sh", ["-c", `"$0" "$1" --version "$(printf '${bytes}')"`, process.execPath, RUNTIME], {
      encoding: "utf8",
      env: programEnv(),
    });
  const refusal = { status: 2, stderr: expect.stringContaining("an argument is not UTF-8") };
  expect(run("caf\\351")).toMatchObject(process.platform === "linux" ? refusal : { status: 0 });
  expect(run("caf\\357\\277\\275").status).toBe(0);
});

test("in a folder that cannot hold sockets, as under WSL, `up` says where to go", async () => {
  const hook = path.join(folder, "no-sockets.mjs");
  fs.writeFileSync(
    hook,
    `import { Server } from "node:net";
     const { listen } = Server.prototype;
     Server.prototype.listen = function (where, ...rest) {
       if (typeof where.path !== "string" || where.path.startsWith("\\0")) return listen.call(this, where, ...rest);
       setImmediate(() => this.emit("error", Object.assign(new Error("listen ENOTSUP"), { code: "ENOTSUP", syscall: "listen" })));
       return this;
     };`,
  );
  const env = { NODE_OPTIONS: `--import=${hook}` };
  for (const words of [["up"], ["up", "--detach"]]) {
    const { err, status } = await runtime(words, { env });
    expect(err).toMatch(
      /^runtime: data\/up\/control\.lock is in a folder that cannot hold a database, such as a Windows folder under WSL/,
    );
    expect(status).toBe(1);
  }
});
