// Glob patterns of KEYS and SCAN: `*`, `?`, `[abc]`, `[^a-c]`, and `\` as the escape character.
//
// A regular expression could backtrack for minutes. This matcher backtracks only to the latest
// star. That is fast unless a long part after a star almost matches everywhere, which a step limit
// catches.
import { RedisError } from "./resp.ts";

/** Longer than any useful pattern, because keys are shorter. */
const PATTERN_BYTES_MAX = 4_096;
/** Patterns such as `*:5` take one or two steps for each byte of a key. */
const STEPS_PER_BYTE_MAX = 8;
/** No pattern takes more for a key of 128 bytes. */
const STEPS_ALWAYS = 4_096;

/** A lookup table: 1 for each byte that matches. */
type Part = Uint8Array;
const STAR: Part = new Uint8Array();

const PARTS = /\*+|\?|\\[^]|\[(\^?)((?:\\[^]|[^\]])*)\]?|[^]/g;
const MEMBERS = /([^])-([^])|\\?([^])/g;

/**
 * Compiles a pattern once for all keys of a command. Pattern and keys are binary strings.
 * @throws RedisError if the pattern is too long. The matcher throws it at the step limit
 */
export function compileGlob(pattern: string): (text: string) => boolean {
  if (pattern.length > PATTERN_BYTES_MAX) throw new RedisError(`ERR a pattern has at most ${PATTERN_BYTES_MAX} bytes`);
  const parts = Array.from(pattern.matchAll(PARTS), partOf);
  return (text) => {
    let stepsLeft = STEPS_ALWAYS + text.length * STEPS_PER_BYTE_MAX;
    let at = 0;
    let next = 0;
    /** The backtracking point: the position after the latest star. */
    let star = -1;
    let starAt = 0;
    while (at < text.length) {
      if (--stepsLeft < 0)
        throw new RedisError("NOPERM this pattern takes too long: use shorter parts after its stars");
      const part = parts[next];
      if (part === STAR) {
        star = ++next;
        starAt = at;
      } else if (part?.[text.charCodeAt(at)] === 1) {
        at++;
        next++;
      } else if (star >= 0) {
        at = ++starAt;
        next = star;
      } else return false;
    }
    return next === parts.length || (next === parts.length - 1 && parts[next] === STAR);
  };
}

function partOf([text, not, members]: RegExpExecArray): Part {
  if (text.startsWith("*")) return STAR;
  const part = new Uint8Array(256);
  if (text === "?") return part.fill(1);
  if (members === undefined)
    return part.fill(1, text.charCodeAt(text.length - 1), text.charCodeAt(text.length - 1) + 1);
  for (const [, from, to, one = ""] of members.matchAll(MEMBERS)) {
    const ends = [from ?? one, to ?? one].map((char) => char.charCodeAt(0));
    part.fill(1, Math.min(...ends), Math.max(...ends) + 1);
  }
  return not === "^" ? part.map((matches) => 1 - matches) : part;
}
