// How `./runtime up` finds the store of an application, and when it refuses.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import fc from "fast-check";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { candidateIn } from "../../../../coordinator/cli/connect.ts";
import {
  checkLink,
  checkStore,
  linkStore,
  otherStoresText,
  unreachableStoreText,
} from "../../../../coordinator/cli/up/embedded-store.ts";
import { checkRegrowth, forgetEmbedded } from "../../../../coordinator/cli/up/growth.ts";
import { open } from "../../../../coordinator/embedded/embedded.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import { LONG } from "../../../support/long.ts";
import { freePort } from "../../../support/ports.ts";

const before = process.cwd();
const root = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-stores-"));
const original = path.join(root, "original");

beforeAll(async () => await (await open(original)).close());
afterAll(() => fs.rmSync(root, { recursive: true }));
beforeEach(newProject);
afterEach(() => process.chdir(before));

function newProject(): void {
  process.chdir(fs.mkdtempSync(path.join(root, "project-")));
}

/** Has only the files that `up` looks at, because the log of a store is large. */
function storeIn(directory: string): void {
  fs.mkdirSync(path.join(directory, "up/A"), { recursive: true });
  for (const file of ["up/embedded", "up/cluster.json", "up/A/format.json"])
    fs.copyFileSync(path.join(original, file), path.join(directory, file));
}

test("data/up leads to the store that was named, and up mentions exactly the others", async () => {
  const name = fc.constantFrom("data", "store", "a b", "it's", "日本語", "-x", ".hidden");
  const directories = fc.uniqueArray(
    fc.array(name, { minLength: 1, maxLength: 2 }).map((names) => names.join("/")),
    { minLength: 1, maxLength: 3 },
  );
  const spelling = fc.constantFrom<(directory: string) => string>(
    (directory) => `./${directory}`,
    (directory) => `./${directory}/`,
    (directory) => path.resolve(directory),
  );
  const mentioned = (): string[] => [...otherStoresText().matchAll(/ store is in (.*)\.$/gm)].map(([, at = ""]) => at);
  const property = fc.asyncProperty(directories, spelling, async (all, spell) => {
    newProject();
    for (const directory of all) storeIn(directory);
    expect(mentioned().sort()).toEqual(all.filter((directory) => directory !== "data").sort());
    const [named = ""] = all;
    if (named !== "data" && all.includes("data")) {
      await expect(linkStore(spell(named))).rejects.toThrow("data/up has other data than");
      return;
    }
    await linkStore(spell(named));
    await linkStore(spell(named)); // the command may be typed again
    expect(fs.realpathSync("data/up")).toBe(fs.realpathSync(path.join(named, "up")));
    expect(mentioned().sort()).toEqual(all.slice(1).sort());
  });
  await fc.assert(property, { numRuns: LONG ? 150 : 30 });
});

test("a new cluster says that it is empty, also in a subdirectory of the project", () => {
  storeIn("data");
  fs.mkdirSync("src");
  process.chdir("src");
  expect(otherStoresText()).toMatch(/^This new cluster is empty\. .* in \.\.\/data\.\n[^]* up \.\.\/data --nodes 3\n$/);
});

test("a cluster of one node, as for a restore, gets no advice to grow the store that it replaces", () => {
  storeIn("damaged");
  expect(otherStoresText(1)).toBe("This new cluster is empty. Your application's store is in damaged.\n");
});

test("a restored store does not call the replaced one the application's", () => {
  for (const directory of ["data", "old"]) storeIn(directory);
  expect(otherStoresText()).toBe("Another store is in old.\n");
});

test("a grown store gets no advice to make way for another", () => {
  for (const directory of ["data", "cache"]) storeIn(directory);
  forgetEmbedded();
  expect(otherStoresText()).toBe("Another store is in cache.\n");
});

test("the link survives a move of the project, and is not replaced if the store is gone", async () => {
  storeIn("store");
  await linkStore("store");
  fs.renameSync(process.cwd(), `${process.cwd()}-moved`);
  expect(fs.existsSync("data/up/A")).toBe(true);
  expect(fs.readdirSync("data").sort()).toEqual([".gitignore", "up"]);
  fs.rmSync("store", { recursive: true });
  expect(checkLink).toThrow("data/up is a link to ../store/up, which is missing");
});

test("nothing is written for a directory that is open, or has no store", async () => {
  await using _ = await open("store");
  await expect(linkStore("store")).rejects.toThrow(
    `an application (pid ${process.pid}) has the store in store/up open`,
  );
  fs.mkdirSync("src");
  await expect(linkStore("src")).rejects.toThrow("src has no store");
  expect(fs.existsSync("data")).toBe(false);
});

test.each([
  ["A", "has no data"],
  ["cluster.json", "lacks cluster.json"],
])("a store without its %s is refused, because an empty cluster would take its place", async (file, text) => {
  storeIn("data");
  fs.rmSync(path.join("data/up", file), { recursive: true });
  await expect(checkStore("data/up")).rejects.toThrow(text);
});

test("a damaged cluster file gets advice for a store", async () => {
  storeIn("data");
  fs.truncateSync("data/up/cluster.json");
  await expect(checkStore("data/up")).rejects.toThrow("damaged cluster.json; open() writes it again");
});

test("beside a store, commands only try the port of its application, and say why there is none", async () => {
  const tried = async (): Promise<unknown> => (await candidateIn("data/up/cluster.json"))?.addresses;
  const port = await freePort();
  const first = await open("data");
  expect(await tried()).toEqual([]);
  expect(await unreachableStoreText("data/up", false)).toContain(`(pid ${process.pid}) that has no port open`);
  const second = await open("data", { port });
  expect(await tried()).toEqual([`127.0.0.1:${port}`]);
  await Promise.all([first.close(), second.close()]);
  expect(await tried()).toEqual([]);
  expect(await unreachableStoreText("data/up", false)).toContain("an application that is not running");
});

test("only a cluster that was a store refuses a --nodes that counts removed nodes", () => {
  const started = ["A", "B", "C"].map((id) => ({ id: id as NodeId, address: "", http: undefined }));
  const regrow = (wanted: number) => () => checkRegrowth(wanted, started, started.slice(0, 1));
  expect(regrow(3)).not.toThrow();
  storeIn("data");
  forgetEmbedded();
  expect(regrow(1)).not.toThrow();
  expect(regrow(3)).toThrow("for 3 nodes, delete data/up/B and data/up/C");
});
