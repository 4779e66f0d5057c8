// Makes dist/bundle/ from what tsc has compiled. The `import` conditions of package.json name it,
// because Node.js needs about a millisecond for each ES module, and `open` has 300 of them.
//
// All entries are bundled together, so each module is in one file, and there is one `KvError`. The
// source maps lead to the compiled files, which the package has for its programs.

import { readFileSync, rmSync } from "node:fs";
import path from "node:path";

const FOLDER = "./dist/bundle/";
/** What the CommonJS entries import. */
const FOR_COMMONJS = ["coordinator/embedded/stores.js", "coordinator/testing/test-cluster.js"];
/** It finds out from its own place whether the application has bundled it. */
const KEEPS_ITS_PLACE = "coordinator/embedded/embedded.js";
/** Tracers only understand it as CommonJS. */
const NOT_BUNDLED = "coordinator/embedded/traced-files.cjs";
/** Stands for the path from a chunk to dist/, until the place of the chunk is known. */
const DIST = "holdfast-dist-folder";

/** @param {string} root */
export async function bundle(root) {
  const [dist, folder] = [path.resolve(root, "dist"), path.resolve(root, FOLDER)];
  const { exports = {} } = JSON.parse(readFileSync(path.join(root, "package.json"), "utf8"));
  const entries = Object.values(exports).flatMap((target) => target.import?.default.slice(FOLDER.length) ?? []);
  if (entries.length === 0) return;
  const input = [...entries, ...FOR_COMMONJS].map((file) => [file.replace(/\.js$/, ""), path.join(dist, file)]);
  const { build } = await import("rolldown"); // the packages may have been installed just now
  rmSync(folder, { recursive: true, force: true });
  await build({
    input: Object.fromEntries(input),
    platform: "node",
    tsconfig: false,
    external: (id) => !id.startsWith(".") && !path.isAbsolute(id),
    plugins: [keepFiles(dist)],
    output: { dir: folder, keepNames: true, comments: false, sourcemap: true, sourcemapExcludeSources: true },
  });
}

/**
 * Lets modules find the files beside them.
 * @param {string} dist
 * @returns {import("rolldown").Plugin}
 */
function keepFiles(dist) {
  return {
    name: "keep-files",
    resolveId: (id) =>
      path.basename(id) === path.basename(NOT_BUNDLED) ? { id: `${DIST}/${NOT_BUNDLED}`, external: true } : null,
    transform(code, id) {
      const file = path.relative(dist, id).replaceAll(path.sep, "/");
      if (file === KEEPS_ITS_PLACE || !code.includes("import.meta.dirname")) return null;
      const dirname = `(import.meta.dirname + "/${DIST}/${path.posix.dirname(file)}")`;
      return { code: code.replaceAll("import.meta.dirname", dirname), map: null }; // the lines stay
    },
    renderChunk(code, { fileName }) {
      const toDist = path.posix.relative(path.posix.join("/bundle", path.posix.dirname(fileName)), "/");
      return code.includes(DIST) ? { code: code.replaceAll(DIST, toDist), map: null } : null;
    },
  };
}
