// Our stores fit the types of each version of their libraries. Those are outside the repository, so
// a program is compiled against them.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { buildProgram } from "../../support/processes/node-process.ts";
import { HAS_PACKAGES, PACKAGES } from "../packages.ts";

const ROOT = path.resolve(import.meta.dirname, "../../..");
const PROGRAM = `import type { FastifySessionOptions } from "@fastify/session";
import type { FastifySessionOptions as OlderOptions } from "fastify-session-11.1";
import { Keyv as Keyv5 } from "keyv5";
import { Keyv as Keyv6 } from "keyv6";
import type { KeyvStore } from "${ROOT}/dist/shared/adapters/keyv.js";
import type { SessionStore } from "${ROOT}/dist/shared/adapters/session.js";

declare const [store, sessions]: [KeyvStore, SessionStore];
export const caches = [new Keyv5({ store }), new Keyv5(store), new Keyv6({ store }), new Keyv6(store)];
export const options: [FastifySessionOptions["store"], OlderOptions["store"]] = [sessions, sessions];
`;

test.skipIf(!HAS_PACKAGES)("the stores compile with Keyv 5 and 6, and with @fastify/session 11.1 and later", () => {
  buildProgram();
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-types-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  fs.symlinkSync(PACKAGES, path.join(folder, "node_modules"));
  fs.writeFileSync(path.join(folder, "program.mts"), PROGRAM);
  const compilerOptions = {
    strict: true,
    noEmit: true,
    skipLibCheck: true,
    module: "nodenext",
    types: ["node"],
    typeRoots: [path.join(ROOT, "node_modules/@types")],
    paths: { fastify: [path.join(ROOT, "node_modules/fastify/fastify.d.ts")] },
  };
  fs.writeFileSync(path.join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  const compiler = path.join(ROOT, "node_modules/typescript/bin/tsc");
  const { status, stdout } = spawnSync(process.execPath, [compiler, "-p", folder], { encoding: "utf8" });
  expect({ status, stdout }).toEqual({ status: 0, stdout: "" });
});
