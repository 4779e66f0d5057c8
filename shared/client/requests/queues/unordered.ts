// The internal option for a request whose caller awaits it before it uses the keys again (C23).
//
// Such a request follows the client's earlier operations, but has no order towards later ones. So
// it is retried even if one of those has taken effect. The option is a symbol, which applications
// cannot name, and which passes through the public methods and their checks.

import { isObject } from "../../../json.ts";

const IS_UNORDERED = Symbol("unordered");

/** @param options If it is no object, it stays as it is, so that the checks refuse it. */
export function unordered<const Options extends object>(options: Options): Options {
  return isObject(options) ? { ...options, [IS_UNORDERED]: true } : options;
}

/** @param options As the caller gave them, so perhaps not even an object. */
export function isUnordered(options: unknown): boolean {
  return (options as { readonly [IS_UNORDERED]?: true } | undefined)?.[IS_UNORDERED] === true;
}
