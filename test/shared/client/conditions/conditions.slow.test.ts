// No path of a write ignores a condition.
import { describe, expect, test } from "vitest";
import { ATOMIC_FIELDS, CONDITIONS } from "../../../../shared/protocol/atomic.ts";
import { OPERATIONS } from "../../../../shared/protocol/operations.ts";
import { STORES, useStore } from "../transactions/stores.ts";
import { EXAMPLES, testConditions } from "./paths.ts";

test("the list has every condition of the options and of the protocol", () => {
  const conditionsIn = (names: readonly string[]): string[] => names.filter((name) => name.startsWith("if"));
  expect(Object.keys(EXAMPLES)).toEqual(CONDITIONS);
  for (const op of ["put", "delete"] as const)
    expect(conditionsIn(Object.keys(OPERATIONS[op].fields))).toEqual(conditionsIn(ATOMIC_FIELDS[op]));
});

describe.each(STORES)("on %s", (kind) => testConditions(useStore(kind)));
