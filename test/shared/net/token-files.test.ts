// Token files that change while a process runs.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { newAppToken } from "../../../shared/net/auth.ts";
import { TokenFiles } from "../../../shared/net/secrets/token-files.ts";

const OLD = "the-old-secret-of-admins";
const NEW = "the-new-secret-of-admins";
const READER = "the-secret-of-readers";

/** Undefined for a missing file. */
type Text = string | undefined;

/** Files behind a symlink that is swapped, as Kubernetes mounts a secret. */
function mounted() {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-tokens-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  const swap = (admin: Text, read: Text): void => {
    const next = fs.mkdtempSync(path.join(folder, "version-"));
    if (admin !== undefined) fs.writeFileSync(path.join(next, "token"), admin);
    if (read !== undefined) fs.writeFileSync(path.join(next, "read-token"), read);
    fs.symlinkSync(next, path.join(folder, "next"));
    fs.renameSync(path.join(folder, "next"), path.join(folder, "data"));
  };
  swap(OLD, READER);
  const files = new TokenFiles({
    admin: { file: path.join(folder, "data/token"), tokens: [OLD] },
    read: { file: path.join(folder, "data/read-token"), tokens: [READER] },
  });
  const warnings: string[] = [];
  const rolesAfter = async (polls: number, admin: Text, read: Text): Promise<string> => {
    swap(admin, read);
    for (let poll = 0; poll < polls; poll++) await files.poll({ info: () => {}, warn: (text) => warnings.push(text) });
    return [OLD, NEW, READER].map((token) => files.accepted.roleOf(token) ?? "none").join(" ");
  };
  return { credentials: files.credentials(undefined), warnings, rolesAfter };
}

const INVALID = [
  ["a malformed line", `${NEW}\nsecret`],
  ["an application's token", `${NEW}\n${newAppToken().token}`],
  ["17 tokens", `${NEW}\n`.repeat(17)],
  ["over 4 MiB", NEW.padEnd(4 * 1024 * 1024 + 1)],
] as const;
const EMPTY = [
  ["no file", undefined],
  ["no text", ""],
  ["only a comment", "# none\n"],
] as const;

test("new tokens count once two polls have seen them, and the process sends the first", async () => {
  const { credentials, rolesAfter } = mounted();
  expect(await rolesAfter(1, NEW, READER)).toBe("admin none read");
  expect(await rolesAfter(1, `${NEW}\n${OLD}`, READER)).toBe("admin none read");
  expect(credentials.token).toBe(OLD);
  expect(await rolesAfter(1, `${NEW}\n${OLD}`, READER)).toBe("admin admin read");
  expect(credentials.token).toBe(NEW);
  expect(await rolesAfter(2, NEW, READER)).toBe("none admin read");
});

test.each([...EMPTY, ...INVALID])("with %s, the admin tokens stay, and the log says so once", async (_name, text) => {
  const { credentials, warnings, rolesAfter } = mounted();
  expect(await rolesAfter(5, text, "")).toBe("admin none none");
  expect([credentials.token, warnings]).toEqual([OLD, [expect.stringContaining("the previous tokens stay in use")]]);
  expect(warnings[0]).not.toMatch(/secret|holdfast-app-/);
  expect(await rolesAfter(2, NEW, "")).toBe("none admin none");
});

test("a second, different mistake is logged, too", async () => {
  const { warnings, rolesAfter } = mounted();
  for (const text of ["", "short"]) await rolesAfter(5, text, READER);
  expect(warnings).toEqual([expect.stringContaining("no token"), expect.stringContaining("a malformed token")]);
});

test.each(INVALID)("with %s, the read tokens stay", async (_name, text) => {
  const { warnings, rolesAfter } = mounted();
  expect(await rolesAfter(5, OLD, text)).toBe("admin none read");
  expect(warnings).toHaveLength(1);
});

test.each(EMPTY)("with %s for two polls in a row, the read tokens are revoked", async (_name, text) => {
  const { rolesAfter } = mounted();
  for (const read of [text, READER, text]) expect(await rolesAfter(1, OLD, read)).toBe("admin none read");
  expect(await rolesAfter(1, OLD, text)).toBe("admin none none");
  expect(await rolesAfter(2, OLD, READER)).toBe("admin none read");
});
