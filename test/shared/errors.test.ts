// What `instanceof` says about KvError, its subclasses, and those of a second copy of the library.
import { expect, test } from "vitest";
import { KvError } from "../../shared/errors.ts";

class Subclass extends KvError {}
class Renamed extends KvError {
  override name = "Renamed";
}

test.each<[string, unknown, object[]]>([
  ["a KvError", new KvError("TIMEOUT", ""), [KvError]],
  ["one of a subclass", new Subclass("TIMEOUT", ""), [KvError, Subclass]],
  ["one of a subclass with its own name", new Renamed("TIMEOUT", ""), [KvError, Renamed]],
  ["one of another copy", Object.assign(new Error(), { name: "KvError" }), [KvError]],
  ["another error", new Error(), []],
  ["a plain object with the name", { name: "KvError" }, []],
  ["null", null, []],
])("the classes of %s", (_what, value, classes) => {
  expect([KvError, Subclass, Renamed].filter((one) => value instanceof one)).toEqual(classes);
});
