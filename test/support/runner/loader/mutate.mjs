// A module hook like compile.mjs, which first builds the switches of the planted bugs into a source.
import path from "node:path";
import { transform } from "../../../simulation/mutants/transform.ts";
import { loaderWith } from "./compile.mjs";

const ROOT = path.join(import.meta.dirname, "../../../..");

export const load = loaderWith((file, text) => transform(path.relative(ROOT, file), text) ?? text);
