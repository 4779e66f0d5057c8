// Warns about options that a call does not take. Released programs may pass those of a similar
// call, such as `kv.increment`, and must keep working, so they cannot be refused.

/** The calls that have caused a warning in this process. */
const warned = new Set<string>();

/**
 * Warns once per call and process.
 * @param advice What the call takes, or what to use instead.
 * @param known The options that it does take.
 */
export function warnIfIgnored(call: string, options: unknown, advice: string, known: readonly string[] = []): void {
  if (typeof options !== "object" || options === null || warned.has(call)) return;
  const other = Object.keys(options).find((name) => !known.includes(name));
  if (other === undefined) return;
  warned.add(call);
  process.emitWarning(`holdfast: ${call} ignores ${other}: ${advice}`);
}
