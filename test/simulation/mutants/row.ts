// A row is a rule, a text and a replacement. While the rule is off:
//
//   - A replacement that ends with a semicolon runs before the text, which must begin a statement
//     in a block.
//   - Any other one is evaluated instead of the text, which must be a whole expression.
//
// The text must occur exactly once in its file, so keep it short. If that takes context, mark the
// text itself: `before <<text>> after`. A space matches any white space. Text and replacement have
// no types, because they also apply to the compiled JavaScript.

export type Mutant = readonly [rule: string, text: string, replacement: string];

/** In place of a rule: the replacement takes the place of the text in every test. */
export const ALWAYS = "always";

/** By file. */
export type Table = Readonly<Record<string, readonly Mutant[]>>;
