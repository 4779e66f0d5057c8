// `import redis://host:6379`: copies the keys of a Redis to where the Redis port reads them.
//
// Like a file, the source is read twice: once to check every key, and once to store them. A key
// that does not fit stops the import before its first write, unless the user allows skipping it.
// Either way, it is named.

import { KvError } from "../../../shared/errors.ts";
import { KEY_BYTES_MAX } from "../../../shared/limits.ts";
import type { Grant } from "../../../shared/model/applications.ts";
import { utf8Bytes, type WireValue } from "../../../shared/model/record.ts";
import { bytesOf } from "../../../shared/model/value.ts";
import { secretBytes } from "../../../shared/model/secret-file.ts";
import type { Arguments, OptionSpec, Reply, ShellContext } from "../command.ts";
import { describeFailure, throwIfCancelled, UsageError } from "../failure.ts";
import type { CopiedKey, RedisSource, RedisSourceOptions, UnsupportedKey } from "../import/redis-source.ts";
import { parseRedisUrl, type RedisUrl } from "../import/redis-url.ts";
import { storeEntry } from "../import/store-entry.ts";
import { countOf, escaped, jsonText, truncate } from "../text.ts";

/** The options that only work with a URL. */
export const REDIS_OPTIONS: readonly OptionSpec[] = [
  { name: "skip-unsupported", help: "Redis: skip the keys that do not fit" },
  { name: "from-password-file", value: "file", help: "Redis: its password" },
  { name: "from-tls-ca", value: "file", help: "Redis: its CA (PEM)" },
  { name: "from-tls-cert", value: "file", help: "Redis: a client certificate (PEM)" },
  { name: "from-tls-key", value: "file", help: "Redis: key of that certificate (PEM)" },
];

const SECRET_FILE_BYTES_MAX = 1024 * 1024;
/** A JSON document is built in memory. Lines in a pipe name every key. */
const JSON_KEYS_MAX = 10_000;
const TERMINAL_KEYS_PER_REASON_MAX = 10;
/** docs/redis.md advises this size. */
const MEMBERS_ADVISED_MAX = 1_000;

export async function importRedis(context: ShellContext, text: string, options: Arguments["options"]): Promise<Reply> {
  const url = parseRedisUrl(text);
  const grant = await context.grant();
  const source = await context.openRedis({
    url,
    ...(await readSecrets(context, url, options)),
    valueBytesMax: await context.valueBytesMax(),
    checkCancelled: () => throwIfCancelled(context),
  });
  try {
    for (const warning of source.warnings) context.warn(`Warning: ${warning}`);
    const reply = await importFrom(context, grant ? forApplication(source, grant) : source, url.name, options);
    return { ...reply, json: { ...reply.json, source: url.name, warnings: source.warnings } };
  } finally {
    source.close();
  }
}

/** Also reports the keys that the cluster would refuse with this token. */
function forApplication(source: RedisSource, grant: Grant): RedisSource {
  return {
    warnings: source.warnings,
    close: () => source.close(),
    forEachKey: (visit) => source.forEachKey((found) => visit("reason" in found ? found : judged(found, grant))),
  };
}

function judged(found: CopiedKey, { prefix, hidden }: Grant): CopiedKey | UnsupportedKey {
  const { database, name, key } = found;
  const unsupported = (reason: string): UnsupportedKey => ({ database, key: name, reason });
  if (!hidden)
    return key.startsWith(prefix) ? found : unsupported(database === 0 ? "outside the prefix" : "database above 0");
  const excess = utf8Bytes(prefix + key) - KEY_BYTES_MAX;
  return excess <= 0 ? found : unsupported(`key over ${utf8Bytes(name) - excess} bytes`);
}

async function readSecrets(
  { files }: ShellContext,
  url: RedisUrl,
  options: Arguments["options"],
): Promise<Pick<RedisSourceOptions, "password" | "ca" | "cert" | "key">> {
  const tlsOption = Object.keys(options).find((name) => name.startsWith("from-tls-"));
  if (tlsOption !== undefined && !url.isTls) throw new UsageError(`--${tlsOption} only works with rediss://`);
  if ("from-tls-cert" in options !== "from-tls-key" in options)
    throw new UsageError("--from-tls-cert and --from-tls-key only work together");
  if ("from-password-file" in options && url.password !== "")
    throw new UsageError("use either a password in the URL or --from-password-file, not both");
  const read = async (name: string): Promise<Uint8Array | undefined> => {
    const file = options[name];
    if (file === undefined) return undefined;
    const bytes = secretBytes(await files.read(file, SECRET_FILE_BYTES_MAX));
    if (bytes.every((byte) => byte === 0x0a || byte === 0x0d)) throw new UsageError(`the file of --${name} is empty`);
    return bytes;
  };
  return {
    password: await read("from-password-file"),
    ca: await read("from-tls-ca"),
    cert: await read("from-tls-cert"),
    key: await read("from-tls-key"),
  };
}

async function importFrom(
  context: ShellContext,
  source: RedisSource,
  name: string,
  options: Arguments["options"],
): Promise<Reply> {
  const [dryRun, maySkip, ifAbsent] = ["dry-run" in options, "skip-unsupported" in options, "if-absent" in options];
  const skipped = new SkippedKeys(context);
  // If the import will skip keys, it names those that it really skips.
  const { total, notes } = await check(context, source, dryRun || !maySkip ? skipped : undefined);
  if (skipped.count > 0 && !maySkip) {
    const what = `${skipped.count} of ${countOf(total + skipped.count, "key")} cannot be imported (nothing was stored)`;
    const error = new UsageError(what, { hint: "use --skip-unsupported to import the others" });
    const { line, json, status } = describeFailure(error, { writes: false });
    const facts = { keys: dryRun ? total : 0, dryRun, ...skipped.json };
    return { lines: skipped.moreLines(), notes: [...notes, line], json: { ...json, ...facts }, status };
  }
  if (dryRun) {
    const others = skipped.count === 0 ? "" : ` and skip ${skipped.count}`;
    return {
      lines: [...skipped.moreLines(), `Would import ${countOf(total, "key")} from ${name}${others}.`],
      notes,
      json: { status: "ok", keys: total, dryRun, ...skipped.json },
    };
  }
  const { keys, kept } = await copy(context, source, { total, ifAbsent, skipped });
  const lines = [
    ...skipped.moreLines(),
    `Imported ${countOf(keys, "key")} from ${name}.`,
    ...(ifAbsent ? [`Kept ${countOf(kept, "key")} that had a value.`] : []),
    ...(skipped.count > 0 ? [`Skipped ${countOf(skipped.count, "key")}.`] : []),
  ];
  const facts = { keys, ...(ifAbsent && { kept }), dryRun, ...skipped.json };
  if (skipped.count === 0 || maySkip) return { lines, notes, json: { status: "ok", ...facts } };
  const what = `${countOf(skipped.count, "key")} changed after the check, and cannot be imported`;
  const error = new KvError("CONDITION_FAILED", `${what}; stop the writers, and run the import again`);
  const { line, json, status } = describeFailure(error, { writes: true, stored: keys });
  return { lines, notes: [...notes, line], json: { ...json, ...facts }, status };
}

/** @returns the number of keys that fit */
async function check(
  context: ShellContext,
  source: RedisSource,
  skipped: SkippedKeys | undefined,
): Promise<{ readonly total: number; readonly notes: readonly string[] }> {
  let [checked, total, large] = [0, 0, 0];
  let largest = { database: 0, name: "", members: 0 };
  await source.forEachKey((found) => {
    context.progress(`import: checked ${countOf(++checked, "key")}`);
    if ("reason" in found) return skipped?.add(found);
    total++;
    if (found.members > MEMBERS_ADVISED_MAX) large++;
    if (found.members > largest.members) largest = found;
  });
  const note =
    `Note: changes are slow in ${countOf(large, "collection")} of more than ${MEMBERS_ADVISED_MAX} members. ` +
    `The largest is ${truncate(jsonText(largest.name), 60)} in db ${largest.database}, with ${largest.members}.`;
  return { total, notes: large === 0 ? [] : [note] };
}

async function copy(
  context: ShellContext,
  source: RedisSource,
  { total, ifAbsent, skipped }: { readonly total: number; readonly ifAbsent: boolean; readonly skipped: SkippedKeys },
): Promise<{ readonly keys: number; readonly kept: number }> {
  let [keys, kept] = [0, 0];
  try {
    await source.forEachKey(async (found) => {
      if ("reason" in found) return skipped.add(found);
      throwIfCancelled(context);
      if (await storeEntry(context, { key: found.key, value: found.value }, ifAbsent, found.lifetime)) {
        keys++;
        context.countStored();
      } else kept++;
      context.progress(`import: ${keys + kept} of ${Math.max(total, keys + kept)} keys`);
    });
    return { keys, kept };
  } catch (error) {
    // The status of a usage error says that nothing was written.
    const isUsage = error instanceof UsageError || (error instanceof KvError && error.code === "BAD_REQUEST");
    throw isUsage ? new Error(error.message) : error;
  }
}

/** Prints the keys that do not fit as they are found, so that their number needs no memory. */
class SkippedKeys {
  count = 0;
  readonly #context: ShellContext;
  readonly #first: UnsupportedKey[] = [];
  /** Only counted at a terminal. */
  readonly #byReason = new Map<string, number>();

  constructor(context: ShellContext) {
    this.#context = context;
  }

  get json(): object {
    return { skipped: this.count, skippedKeys: this.#first };
  }

  add(found: UnsupportedKey): void {
    const { json, isTerminal, columns } = this.#context;
    this.count++;
    if (json && this.#first.length < JSON_KEYS_MAX) this.#first.push(found);
    const reason = escaped(found.reason);
    if (isTerminal) this.#byReason.set(reason, (this.#byReason.get(reason) ?? 0) + 1);
    if (json || (this.#byReason.get(reason) ?? 0) > TERMINAL_KEYS_PER_REASON_MAX) return;
    const start = `  ${reason.padEnd(19)}  db ${String(found.database).padEnd(2)}  `;
    const line = start + quotedKey(found.key);
    this.#context.print([
      ...(this.count === 1 ? ["Keys that do not fit:"] : []),
      isTerminal ? truncate(line, columns) : line,
    ]);
  }

  /** Counts what a terminal has not shown. */
  moreLines(): readonly string[] {
    const lines = [...this.#byReason]
      .filter(([, count]) => count > TERMINAL_KEYS_PER_REASON_MAX)
      .map(([reason, count]) => `  ${reason.padEnd(19)}  … and ${count - TERMINAL_KEYS_PER_REASON_MAX} more`);
    return lines.length === 0 ? [] : [...lines, "To list all of them, redirect the output to a file."];
  }
}

/** Bytes that are not text are written as in redis-cli: "a\xff". */
function quotedKey(key: WireValue): string {
  if (typeof key === "string") return jsonText(key);
  const characters = Array.from(bytesOf(key), (byte) => {
    const character = String.fromCharCode(byte);
    return /[^ -~]|["\\]/.test(character) ? `\\x${byte.toString(16).padStart(2, "0")}` : character;
  });
  return `"${characters.join("")}"`;
}
