// Imports a module of an application as its own tools would. jiti reads TypeScript and JSX on every
// version of Node.js, with the imports that a bundler allows, and the `paths` of tsconfig.json.
//
// jiti first leaves JavaScript to Node.js. After any error there, it compiles the file and runs it
// again, because a module may throw its own error for a lack of `import.meta.env` or `require`.
import { createJiti, type JitiOptions } from "jiti";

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
  const compile = createJiti(file, OPTIONS).options.transform as NonNullable<JitiOptions["transform"]>;
  const transform: typeof compile = (source) => {
    // jiti reads the tsconfig.json of this file next.
    jiti.options.tsconfigPaths = canReadTsconfig(source.filename ?? file);
    return compile(source);
  };
  const jiti = createJiti(file, { ...OPTIONS, tsconfigPaths: canReadTsconfig(file), transform });
  return jiti.import(file);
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
