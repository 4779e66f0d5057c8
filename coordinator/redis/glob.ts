// Glob patterns of KEYS and SCAN, with limits on their length and on the time that a match takes.
import { globMatcher } from "../../shared/glob.ts";
import { RedisError } from "./resp.ts";

/** Longer than any useful pattern, because keys are shorter. */
const PATTERN_BYTES_MAX = 4_096;
/** Patterns such as `*:5` take one or two steps for each byte of a key. */
const STEPS_PER_BYTE_MAX = 8;
/** No pattern takes more for a key of 128 bytes. */
const STEPS_ALWAYS = 4_096;

/**
 * Compiles a pattern once for all keys of a command. Pattern and keys are binary strings.
 * @throws RedisError if the pattern is too long. The matcher throws it at the step limit
 */
export function compileGlob(pattern: string): (text: string) => boolean {
  if (pattern.length > PATTERN_BYTES_MAX) throw new RedisError(`ERR a pattern has at most ${PATTERN_BYTES_MAX} bytes`);
  const matches = globMatcher(pattern);
  return (text) => {
    const budget = { stepsLeft: STEPS_ALWAYS + text.length * STEPS_PER_BYTE_MAX };
    const isMatch = matches(text, budget);
    if (budget.stepsLeft >= 0) return isMatch;
    throw new RedisError("NOPERM this pattern takes too long: use shorter parts after its stars");
  };
}
