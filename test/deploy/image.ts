// The files of the container image, for tests that run the programs as another user. That user may
// not be able to read the repository.
import fs from "node:fs";
import path from "node:path";

const ROOT = path.join(import.meta.dirname, "../..");
const PROGRAMS = ["package.json", "runtime", "node_server", "shared/bootstrap"];
const BUILT = ["dist/bundle", "dist/shared", "dist/storage-node", "dist/coordinator"];

/** Call `buildProgram` first. */
export function copyImage(folder: string): void {
  const { packages } = JSON.parse(fs.readFileSync(path.join(ROOT, "package-lock.json"), "utf8")) as {
    readonly packages: Readonly<Record<string, { readonly dev?: boolean }>>;
  };
  const installed = Object.keys(packages).filter(
    (at) => at !== "" && packages[at]?.dev !== true && fs.existsSync(path.join(ROOT, at)),
  );
  for (const file of [...PROGRAMS, ...BUILT, ...installed])
    fs.cpSync(path.join(ROOT, file), path.join(folder, file), { recursive: true, filter: isNeeded });
}

function isNeeded(file: string): boolean {
  return !/\.(?:map|ts|md)$/.test(file);
}
