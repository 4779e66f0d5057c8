// Warnings about calls that are probably mistakes. Released programs may make them, and must keep
// working, so they cannot be refused.

const warned = new Set<string>();

/** Warns once per topic and process. */
export function warnOnce(topic: string, text: string): void {
  if (warned.has(topic)) return;
  warned.add(topic);
  process.emitWarning(`holdfast: ${topic} ${text}`);
}

/**
 * For options that only a similar call takes, such as `kv.increment`.
 * @param advice What the call takes, or what to use instead.
 * @param known The options that it does take.
 */
export function warnIfIgnored(call: string, options: unknown, advice: string, known: readonly string[] = []): void {
  if (typeof options !== "object" || options === null) return;
  const other = Object.keys(options).find((name) => !known.includes(name));
  if (other !== undefined) warnOnce(call, `ignores ${other}: ${advice}`);
}
