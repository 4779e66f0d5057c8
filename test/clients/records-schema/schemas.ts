// Runs `records` with a schema that is given as source text.
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { run } from "../../coordinator/records/store.ts";
import type { Printed } from "../../coordinator/shell/run-shell.ts";
import { compiled, type Library } from "../collections-oracle/libraries.ts";

/** @param step A function around the object, as `preprocess` takes it. */
export function zod(fields: string, library: Library = "zod", step?: string): StandardSchema {
  const object = `z.object({ id: z.string(), ${fields} })`;
  return compiled(library, `const z = it; return ${step ? `z.preprocess(${step}, ${object})` : object}`);
}

export function runWith(schema: StandardSchema, line: string, input?: string | Buffer): Promise<Printed> {
  return run(`records users ${line} --schema db.ts`, input, { loadSchema: () => Promise.resolve(schema) });
}
