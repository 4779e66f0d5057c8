// A module hook that compiles TypeScript with Oxc, as Vite would.
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { transformSync } from "rolldown/utils";

const OPTIONS = { target: "node20", sourcemap: true, tsconfig: false, typescript: { onlyRemoveTypeImports: true } };

/** @param {(file: string, text: string) => string} edit Changes a source before it is compiled. */
export function loaderWith(edit) {
  return (url, context, nextLoad) => {
    if (!/^file:[^?]*\.ts(?:\?|$)/.test(url)) return nextLoad(url, context);
    const file = fileURLToPath(url);
    const { code, map, errors } = transformSync(file, edit(file, readFileSync(file, "utf8")), OPTIONS);
    if (errors.length > 0) throw new SyntaxError(errors.map(({ message }) => message).join("\n"));
    const inline = Buffer.from(JSON.stringify({ ...map, sourcesContent: undefined })).toString("base64");
    const source = `${code}\n//# sourceMappingURL=data:application/json;base64,${inline}`;
    return { format: "module", source, shortCircuit: true };
  };
}

export const load = loaderWith((_file, text) => text);
