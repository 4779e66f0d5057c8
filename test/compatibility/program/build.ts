// The build that the program was given.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import path from "node:path";
import { pathToFileURL } from "node:url";

export const BUILD = path.resolve(process.argv[2] ?? ".");

export function readOfBuild(file: string): string {
  return readFileSync(path.join(BUILD, file), "utf8");
}

export async function importOfBuild<Module>(file: string): Promise<Module> {
  return (await import(pathToFileURL(path.join(BUILD, file)).href)) as Module;
}

/** A package that is installed beside the build. */
export function packageOfBuild<Module>(name: string): Module {
  return createRequire(path.join(BUILD, "package.json"))(name) as Module;
}
