// Loads the schema that `--schema <module>#<export>` names.
import { existsSync } from "node:fs";
import path from "node:path";
import { keepWorkersIdle } from "../../../shared/adapters/bullmq/idle-workers.ts";
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { asFields } from "../../../shared/json.ts";
import { UsageError } from "../../../shared/usage-error.ts";
import { exportedSchema } from "./exports.ts";
import { importModule } from "./loader.ts";

/** Runs the module. @throws UsageError */
export async function loadSchema(option: string, collection: string): Promise<StandardSchema> {
  const [, file = option, name] = /^(.*)#([^#/\\]+)$/s.exec(option) ?? [];
  if (!existsSync(file))
    throw new UsageError(`--schema: there is no file ${file}`, {
      hint: "name a module, as in --schema collections.ts#User",
    });
  keepWorkersIdle();
  return exportedSchema(asFields(await exportsOf(file)), { file, path: name, collection });
}

async function exportsOf(file: string): Promise<unknown> {
  try {
    return await importModule(path.resolve(file));
  } catch (error) {
    const cause = (error instanceof Error ? error.message : String(error)).replace(/\s+/g, " ").trim();
    throw new UsageError(`--schema: ${file} failed to load: ${cause}`, {
      hint: "name a file that exports only schemas, and has relative imports",
    });
  }
}
