// Imports a module of an application as its own tools would. jiti reads TypeScript and JSX on every
// version of Node.js, with the imports that a bundler allows, and the `paths` of tsconfig.json.
//
// jiti first leaves JavaScript to Node.js. After any error there, it compiles the file and runs it
// again. That is only right for an error of Node.js, and not for one that the module has thrown.
import { createRequire } from "node:module";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { createJiti, type Jiti, type JitiOptions } from "jiti";
import { asFields } from "../../../shared/json.ts";

/** What `createJiti` calls. Only this lets us see the errors of Node.js's `import`. */
type JitiCore = (file: string, options: JitiOptions, host: object) => Jiti;

/** A schema renders nothing, so JSX needs no library. */
const NO_JSX = { jsx: () => null, jsxs: () => null, createElement: () => null };
const OPTIONS: JitiOptions = {
  // A cache would leave files in the application's folder, perhaps as root.
  fsCache: false,
  extensions: [".js", ".mjs", ".cjs", ".ts", ".tsx", ".mts", ".cts", ".mtsx", ".ctsx", ".jsx"],
  jsx: { runtime: "automatic", importSource: "holdfast-jsx" },
  // Next.js provides `server-only`, and the package of that name throws anywhere else.
  virtualModules: { "server-only": {}, "holdfast-jsx": NO_JSX, "holdfast-jsx/jsx-runtime": NO_JSX },
};

export function importModule(file: string): Promise<unknown> {
  const require = createRequire(import.meta.url);
  const core = require(path.join(require.resolve("jiti/package.json"), "../dist/jiti.cjs")) as JitiCore;
  const compile = createJiti(file, OPTIONS).options.transform as NonNullable<JitiOptions["transform"]>;
  const thrown = new Map<string, unknown>();
  const nativeImport = (id: string): Promise<unknown> =>
    import(id).catch((error: unknown) => {
      if (!mayNeedCompiling(error)) thrown.set(path.resolve(id.startsWith("file:") ? fileURLToPath(id) : id), error);
      throw error;
    });
  const transform: typeof compile = (source) => {
    const compiled = path.resolve(source.filename ?? file);
    if (thrown.has(compiled)) throw thrown.get(compiled);
    // jiti reads the tsconfig.json of this file next.
    jiti.options.tsconfigPaths = canReadTsconfig(compiled);
    return compile(source);
  };
  const onError = (error: unknown): never => {
    throw error;
  };
  const options = { ...OPTIONS, tsconfigPaths: canReadTsconfig(file), transform };
  const jiti = core(file, options, { nativeImport, onError, createRequire });
  return jiti.import(file);
}

/** Such as an import without its extension, `__dirname`, or `import.meta.env`. */
function mayNeedCompiling(error: unknown): boolean {
  const { code, stack } = asFields(error);
  if ([SyntaxError, ReferenceError, TypeError].some((kind) => error instanceof kind)) return true;
  return /^(?:ERR_|MODULE_NOT_FOUND)/.test(String(code)) || /[/\\]server-only[/\\]/.test(String(stack));
}

/** On a server, it may extend a package of the devDependencies, which are not installed. */
function canReadTsconfig(file: string): boolean {
  try {
    createJiti(file, { fsCache: false, tsconfigPaths: true });
    return true;
  } catch {
    return false;
  }
}
