// The files that `export` writes.
import { chmodSync, mkdtempSync, rmSync, statSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { shellFiles } from "../../../../coordinator/shell/io/files.ts";

test("only the owner can read an exported file, unless it replaces one that others can read", async () => {
  const folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-export-"));
  const file = path.join(folder, "all.ndjson");
  const exported = async (replace: boolean): Promise<number> => {
    await shellFiles(undefined).write(file, Readable.from(["secret\n"]), { replace });
    return statSync(file).mode & 0o777;
  };
  try {
    expect(await exported(false)).toBe(0o600);
    chmodSync(file, 0o666); // more than a umask allows
    expect(await exported(true)).toBe(0o666);
  } finally {
    rmSync(folder, { recursive: true });
  }
});
