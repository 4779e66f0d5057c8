// Makes the client library for applications: dist/client/ is the package `holdfast-client`, ready
// for `npm pack ./dist/client`. It has the library twice, as ES modules and as CommonJS, because
// Jest and many compilers cannot load ES modules with `require`. The package `holdfast` uses the
// second form.
//
// The entries are those of `exports` in package.json that have a `require`. Those that need the
// store itself are only compiled here, and `holdfast-client` does not export them.

import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";

const FORMS = { esm: { module: "esnext", type: "module" }, cjs: { module: "commonjs", type: "commonjs" } };
/** The build has checked the types already. */
const OPTIONS = (
  "--ignoreConfig --noCheck --stripInternal --rewriteRelativeImportExtensions --rootDir shared " +
  "--target es2023 --lib es2023 --types node --moduleResolution bundler"
).split(" ");
/** Editors show the comments of the types. Those of the code would be a fifth of it. */
const PARTS = [["--removeComments"], ["--declaration", "--emitDeclarationOnly"]];
const DOC_COMMENT = /^ *\/\*\*[^]*?\*\//gm;
const RELATIVE_IMPORT = /"(\.\.?\/[^"]+)\.[jt]s"/g;
const README = `# holdfast-client

The client library of Holdfast, a distributed key-value store, without the store itself:

    import { connect } from "holdfast-client";
    const kv = await connect("127.0.0.1:7401");
    await kv.put("greeting", "hello");
    await kv.close();

It is the same code as \`import { connect } from "holdfast"\`, and needs no other packages.
`;

/**
 * @param {string} root
 * @param {(args: string[]) => Promise<boolean>} compile Runs tsc. Resolves with false if it has
 *   failed.
 * @returns {Promise<boolean>} False if `compile` has failed.
 */
export async function buildClientPackage(root, compile) {
  const folder = path.join(root, "dist", "client");
  const manifest = JSON.parse(readFileSync(path.join(root, "package.json"), "utf8"));
  const required = Object.entries(manifest.exports)
    .filter(([, target]) => target.require !== undefined)
    .map(([name, target]) => ({
      name,
      module: /^\.\/dist\/client\/cjs\/(.*)\.js$/.exec(target.require.default)?.[1],
      needsStore: !target.import.default.startsWith("./dist/bundle/shared/"),
    }));
  const entries = required.filter(({ needsStore }) => !needsStore);
  rmSync(folder, { recursive: true, force: true });
  for (const [form, { module, type }] of Object.entries(FORMS)) {
    const modules = (form === "cjs" ? required : entries).map((entry) => entry.module);
    const sources = modules.map((name) => `shared/${name}.ts`);
    const output = ["--module", module, "--outDir", `dist/client/${form}`];
    for (const part of PARTS) if (!(await compile([...OPTIONS, ...part, ...output, ...sources]))) return false;
    removeUnusedTypes(path.join(folder, form), modules);
    writeJson(path.join(folder, form, "package.json"), { type });
  }
  makeComparable(path.join(folder, "cjs"));
  copyFileSync(path.join(root, "LICENSE"), path.join(folder, "LICENSE"));
  writeFileSync(path.join(folder, "README.md"), README);
  writeJson(path.join(folder, "package.json"), clientManifest(manifest, entries));
  return true;
}

function clientManifest({ version, license, engines, peerDependencies, peerDependenciesMeta }, entries) {
  const target = (/** @type {string} */ form, /** @type {string} */ module) => ({
    types: `./${form}/${module}.d.ts`,
    default: `./${form}/${module}.js`,
  });
  const exports = entries.map(({ name, module }) => [
    name,
    { import: target("esm", module), require: target("cjs", module) },
  ]);
  // Compilers that do not know `exports` resolve this.
  const types = entries
    .filter(({ name }) => name !== ".")
    .map(({ name, module }) => [name.slice(2), [`./cjs/${module}.d.ts`]]);
  return {
    name: "holdfast-client",
    version,
    description: "The client library of Holdfast, a distributed key-value store. It has no dependencies.",
    license,
    engines,
    peerDependencies,
    peerDependenciesMeta,
    sideEffects: false,
    main: "./cjs/client/client.js",
    typesVersions: { "*": Object.fromEntries(types) },
    exports: { ...Object.fromEntries(exports), "./package.json": "./package.json" },
  };
}

/**
 * Removes the declarations that those of the entries do not lead to. `exports` hides them anyway.
 * @param {string} folder
 * @param {string[]} entries Without their extension.
 */
function removeUnusedTypes(folder, entries) {
  const used = new Set(entries.map((entry) => path.join(folder, `${entry}.d.ts`)));
  for (const file of used) {
    const code = readFileSync(file, "utf8").replaceAll(DOC_COMMENT, "");
    for (const [, imported] of code.matchAll(RELATIVE_IMPORT))
      used.add(path.join(path.dirname(file), `${imported}.d.ts`));
  }
  for (const name of readdirSync(folder, { recursive: true, encoding: "utf8" }))
    if (name.endsWith(".d.ts") && !used.has(path.join(folder, name))) rmSync(path.join(folder, name));
}

/**
 * A class with private fields is only compatible with itself. Without this line, its types also fit
 * the same class of the ES modules, which `holdfast/testing` uses.
 * @param {string} folder
 */
function makeComparable(folder) {
  for (const file of readdirSync(folder, { recursive: true, encoding: "utf8" })) {
    if (!file.endsWith(".d.ts")) continue;
    const text = readFileSync(path.join(folder, file), "utf8");
    writeFileSync(path.join(folder, file), text.replaceAll(/^ *#private;\n/gm, ""));
  }
}

function writeJson(/** @type {string} */ file, /** @type {object} */ value) {
  mkdirSync(path.dirname(file), { recursive: true });
  writeFileSync(file, `${JSON.stringify(value, null, 2)}\n`);
}
