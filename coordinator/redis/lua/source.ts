// Prepares the text of a script for Lua's compiler.
import { RedisError } from "../resp.ts";

/** `#!lua flags=no-writes` */
const SHEBANG = /^(#!\S*)([^\n]*)/;

/** @throws RedisError if the script is not Lua */
export function parseShebang(text: string): { readonly source: string; readonly isReadOnly: boolean } {
  const [shebang = "", engine = "#!lua", flags = ""] = SHEBANG.exec(text) ?? [];
  if (engine !== "#!lua") throw new RedisError(`ERR Unexpected engine in script shebang: ${engine}`);
  return { source: text.slice(shebang.length), isReadOnly: flags.includes("no-writes") };
}

const TOKEN = new RegExp(
  [
    /(?:--)?\[(=*)\[[^]*?\]\1\]/, // a long string or comment
    /--.*/,
    /"[^"\\]*(?:\\[^][^"\\]*)*"/,
    /'[^'\\]*(?:\\[^][^'\\]*)*'/,
    /\breturn\s+(?=(?:redis\.call|string\.format)\s*\()/,
    /[()]/,
  ]
    .map(({ source }) => source)
    .join("|"),
  "g",
);

/**
 * Turns `return redis.call(…)` into `return (redis.call(…))`, which has the same value. Our
 * `redis.call` is written in Lua, so a tail call would drop the script's frame, and an error could
 * not name its line.
 * @param source Valid Lua.
 */
export function withoutTailCalls(source: string): string {
  /** The depths at which we have opened a parenthesis. */
  const opened: number[] = [];
  let depth = 0;
  return source.replace(TOKEN, (token) => {
    if (token === "(") depth++;
    if (token === ")" && --depth === opened.at(-1)) {
      opened.pop();
      return "))";
    }
    if (!token.startsWith("return")) return token;
    opened.push(depth);
    return `${token}(`;
  });
}
