// Reads the product's source, for the tests that compare it with the manual.
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import type { SourceFile } from "../support/source-text.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const FOLDERS = ["shared", "coordinator", "storage-node"];

export function readSources(): SourceFile[] {
  return FOLDERS.flatMap((folder) =>
    fs
      .readdirSync(path.join(ROOT, folder), { recursive: true, encoding: "utf8" })
      .filter((file) => file.endsWith(".ts"))
      .map((file) => ({ path: path.join(folder, file), text: fs.readFileSync(path.join(ROOT, folder, file), "utf8") })),
  );
}
