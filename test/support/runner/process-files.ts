// Finds the test files that `npm run test:fast` leaves out: those that import a module that starts
// processes, directly or through other files in test/. no-processes.ts checks the remaining ones.
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { importsOf } from "../source-text.ts";

const STARTERS = ["node:child_process", "playwright-core"];

/** @returns paths relative to `root`, the folder of the repository */
export function filesWithProcesses(root: string): string[] {
  const files = readdirSync(path.join(root, "test"), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts"))
    .map((name) => `test/${name}`);
  const imports = files.map((file) => {
    const found = importsOf({ path: file, text: readFileSync(path.join(root, file), "utf8") });
    return { file, targets: found.map(({ target }) => target) };
  });
  const starters = new Set(STARTERS);
  // Iterating over a set also visits the members that are added meanwhile.
  for (const starter of starters)
    for (const { file, targets } of imports) if (targets.includes(starter)) starters.add(file);
  return files.filter((file) => file.endsWith(".test.ts") && starters.has(file));
}
