// Redis's glob patterns: `*`, `?`, `[abc]`, `[^a-c]`, and `\` as the escape character.
//
// A regular expression could backtrack for minutes. This matcher backtracks only to the latest
// star, so it takes at most the pattern's length in steps for each byte of the text. Callers limit
// that further with a budget.

export interface StepBudget {
  /** The matcher counts it down. Below 0, it has given up, and its result means nothing. */
  stepsLeft: number;
}

export type Matcher = (text: string, budget: StepBudget) => boolean;

/** A lookup table: 1 for each byte that matches. */
type Part = Uint8Array;
const STAR: Part = new Uint8Array();

/** As in Redis, a range can end with `]`, and the set then continues. */
const PARTS = /\*+|\?|\\[^]|\[(\^?)((?:\\[^]|[^\]](?:-[^])?)*)\]?|[^]/g;
const MEMBERS = /\\([^])|([^])(?:-([^]))?/g;

/** Compiles a pattern. Pattern and texts are binary strings. */
export function globMatcher(pattern: string): Matcher {
  const parts = Array.from(pattern.matchAll(PARTS), partOf);
  return (text, budget) => {
    let at = 0;
    let next = 0;
    /** The backtracking point: the position after the latest star. */
    let star = -1;
    let starAt = 0;
    while (at < text.length) {
      if (--budget.stepsLeft < 0) return false;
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

/** The text before the first special character. Every match begins with it. */
export function literalPrefix(pattern: string): string {
  const end = pattern.search(/[*?[\\]/);
  return end < 0 ? pattern : pattern.slice(0, end);
}

function partOf([text, not, members]: RegExpExecArray): Part {
  if (text.startsWith("*")) return STAR;
  const part = new Uint8Array(256);
  if (text === "?") return part.fill(1);
  if (members === undefined)
    return part.fill(1, text.charCodeAt(text.length - 1), text.charCodeAt(text.length - 1) + 1);
  for (const [, escaped = "", from = escaped, to = from] of members.matchAll(MEMBERS)) {
    const ends = [from, to].map((char) => char.charCodeAt(0));
    part.fill(1, Math.min(...ends), Math.max(...ends) + 1);
  }
  return not === "^" ? part.map((matches) => 1 - matches) : part;
}
