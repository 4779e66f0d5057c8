// Reads stored records to learn their fields and types.
import type { TypesByName } from "../../records/files/rows.ts";
import { Shape } from "../../records/files/shape.ts";
import { typeOf } from "../../records/json-types.ts";
import { throwIfCancelled } from "../failure.ts";
import { countOf } from "../text.ts";
import type { Action } from "./action.ts";

export function learnShape({ context, collection }: Action, recordsMax: number): Promise<Shape> {
  return context.retry(async () => {
    const shape = new Shape();
    for await (const record of collection.examples()) {
      throwIfCancelled(context);
      shape.learn(record);
      if (shape.records >= recordsMax) break;
      context.progress(`read the types of ${countOf(shape.records, "record")}`);
    }
    return shape;
  });
}

/** Those of the types that a record of any tenant has. A sample could miss the exported tenant. */
export function findTypes({ context, collection }: Action, wanted: TypesByName): Promise<TypesByName> {
  return context.retry(async () => {
    const found: TypesByName = new Map();
    let missing = [...wanted.values()].reduce((sum, types) => sum + types.size, 0);
    if (missing === 0) return found;
    let records = 0;
    for await (const record of collection.ofAllTenants()) {
      throwIfCancelled(context);
      for (const [name, value] of Object.entries(record)) {
        const type = wanted.has(name) && typeOf(value);
        if (!type || !wanted.get(name)?.has(type) || found.get(name)?.has(type)) continue;
        found.set(name, (found.get(name) ?? new Set()).add(type));
        if (--missing === 0) return found;
      }
      context.progress(`read the types of ${countOf(++records, "record")}`);
    }
    return found;
  });
}
