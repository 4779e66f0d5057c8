// Compares the results of BullMQ's tests with the list of known failures.

export interface Result {
  /** The file, the suites and the title, joined by ` > ` */
  readonly name: string;
  readonly state: "passed" | "failed" | "skipped";
  readonly error?: string | undefined;
}

export interface Verdict {
  readonly isClean: boolean;
  readonly lines: string[];
}

/**
 * Parses known-failures.txt. Each paragraph is a reason, in lines that begin with `#`, and then the
 * names of the tests that fail for that reason.
 * @returns the reason for each name
 */
export function parseKnownFailures(text: string): Map<string, string> {
  const known = new Map<string, string>();
  for (const paragraph of text.split(/\n{2,}/)) {
    const lines = paragraph.split("\n").filter((line) => line !== "");
    const comments = lines.filter((line) => line.startsWith("#"));
    const reason = comments.map((line) => line.slice(1).trim()).join(" ");
    for (const name of lines.slice(comments.length)) {
      if (reason === "") throw new Error(`the known failure "${name}" has no reason`);
      known.set(name, reason);
    }
  }
  return known;
}

/** A run is clean if a test has run, and all failures are known. */
export function judge(results: readonly Result[], known: ReadonlyMap<string, string>): Verdict {
  const passed = results.filter(({ state }) => state === "passed");
  const failed = results.filter(({ state }) => state === "failed");
  const unexpected = failed.filter(({ name }) => !known.has(name));
  const lines: string[] = [];

  for (const reason of new Set(known.values())) {
    const count = failed.filter(({ name }) => known.get(name) === reason).length;
    if (count > 0) lines.push(`${count} known: ${reason}`);
  }
  for (const { name } of passed) if (known.has(name)) lines.push(`Passed, although it is a known failure: ${name}`);
  for (const { name, error = "" } of unexpected) lines.push(`NEW FAILURE: ${name}`, error.replaceAll(/^/gm, "    "));

  const hasRun = passed.length + failed.length > 0;
  if (!hasRun) lines.push("No test has run.");
  const skipped = results.length - passed.length - failed.length;
  lines.push(
    `${results.length} tests: ${passed.length} passed, ${skipped} skipped, ` +
      `${failed.length - unexpected.length} known failures, ${unexpected.length} new failures`,
  );
  return { isClean: hasRun && unexpected.length === 0, lines };
}
