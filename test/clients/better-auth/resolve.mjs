// A module hook. Better Auth is installed outside of the repository, where the adapter would not
// find it, and its suites would not find our vitest.
import path from "node:path";
import { pathToFileURL } from "node:url";

const CLIENTS = pathToFileURL(path.join(process.env["HOLDFAST_CLIENTS"] ?? "", "package.json")).href;

export function resolve(specifier, context, nextResolve) {
  const parent = context.parentURL ?? "";
  if (specifier === "vitest" && parent.includes("/@better-auth/"))
    return nextResolve(specifier, { ...context, parentURL: import.meta.url });
  if (/^@?better-auth(?:\/|$)/.test(specifier) && !parent.includes("/node_modules/"))
    return nextResolve(specifier, { ...context, parentURL: CLIENTS });
  return nextResolve(specifier, context);
}
