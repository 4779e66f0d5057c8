// Counts what a process holds, for tests that nothing grows. Counts are exact after a few hundred
// operations, while the size of the heap needs millions to rise above its noise.
//
// It needs the flags in churn.test.ts.
import { Session } from "node:inspector/promises";
import { setImmediate } from "node:timers/promises";
import { inspect, types } from "node:util";

/** @typedef {Map<unknown, unknown> | Set<unknown> | unknown[]} Collection */

const RECEIVER = "holdfastCensus";
const CODE_CHARS = 80;

/** All live objects that have this prototype in their chain. @param {string} type */
async function instancesOf(type) {
  const session = new Session();
  session.connect();
  try {
    const { result } = await session.post("Runtime.evaluate", { expression: `${type}.prototype` });
    const { objects } = await session.post("Runtime.queryObjects", { prototypeObjectId: result.objectId ?? "" });
    const functionDeclaration = `function () { globalThis.${RECEIVER} = this; }`;
    await session.post("Runtime.callFunctionOn", { objectId: objects.objectId, functionDeclaration });
    return Reflect.get(globalThis, RECEIVER);
  } finally {
    Reflect.deleteProperty(globalThis, RECEIVER);
    session.disconnect();
  }
}

/**
 * Runs the work, and describes what has grown by `least` or more: the number of objects of a type,
 * or the entries of one collection, with its last entry.
 * @param {number} least
 * @param {() => Promise<unknown>} work
 * @returns {Promise<string[]>}
 */
export async function grownBy(least, work) {
  const [counts, sizes] = [new Map(), new WeakMap()];
  await census(least, counts, sizes);
  await work();
  return await census(least, counts, sizes);
}

async function collectGarbage() {
  await setImmediate(); // a WeakRef keeps its target until the end of the task that has used it
  globalThis.gc();
}

/**
 * @param {number} least
 * @param {Map<string, number>} counts
 * @param {WeakMap<Collection, number>} sizes
 */
async function census(least, counts, sizes) {
  const grown = [];
  await collectGarbage();
  await collectGarbage(); // after the callbacks of finalization registries
  for (const type of ["Function", "Promise", "Map", "Set", "Array"]) {
    const instances = await instancesOf(type);
    const added = instances.length - (counts.get(type) ?? 0);
    counts.set(type, instances.length);
    const code = type === "Function" ? mostAdded(instances, counts) : "";
    if (added >= least) grown.push(`${added} objects of ${type}${code}`);
    if (type !== "Function" && type !== "Promise")
      for (const each of instances) {
        const size = sizeOf(each);
        if (each !== counts && size - (sizes.get(each) ?? 0) >= least)
          grown.push(`${size} entries, up to ${inspect([...each].at(-1), { depth: 1, breakLength: Infinity })}`);
        sizes.set(each, size);
      }
    instances.length = 0;
  }
  return grown;
}

/**
 * The start of the code that most of the new closures have. Updates `counts`.
 * @param {readonly unknown[]} closures
 * @param {Map<string, number>} counts
 */
function mostAdded(closures, counts) {
  const now = new Map();
  for (const closure of closures) {
    const code = typeof closure === "function" ? Function.prototype.toString.call(closure).slice(0, CODE_CHARS) : "";
    now.set(code, (now.get(code) ?? 0) + 1);
  }
  const added = [...now].map(([code, count]) => ({ code, count: count - (counts.get(code) ?? 0) }));
  for (const [code, count] of now) counts.set(code, count);
  const most = added.toSorted((a, b) => b.count - a.count).slice(0, 3);
  return most.map(({ code, count }) => `, ${count} of \`${code}\``).join("");
}

/**
 * A subclass may compute its own size, and its prototype has none.
 * @param {Collection} collection
 */
function sizeOf(collection) {
  if (Array.isArray(collection)) return collection.length;
  if (types.isMap(collection)) return Reflect.get(Map.prototype, "size", collection);
  return types.isSet(collection) ? Reflect.get(Set.prototype, "size", collection) : 0;
}
