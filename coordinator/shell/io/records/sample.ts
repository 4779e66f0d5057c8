// Reads stored records to learn their fields and types.
import { Shape } from "../../../records/files/shape.ts";
import { throwIfCancelled } from "../../failure.ts";
import { countOf } from "../../text.ts";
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
