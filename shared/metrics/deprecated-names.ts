// Deprecated aliases of fields and metrics. Answers and metrics have the same value under both
// names, so programs written against earlier releases keep working.
//
// If you rename a field or a metric, add its old name here. Never remove one.

/** Fields of answers, on every port and in the output of `--json`. */
const FIELDS: Readonly<Record<string, string>> = {
  holdMs: "freezeMs",
  inSync: "inStep",
  keysRepaired: "keysMended",
  readRepairs: "fixes",
};

const METRICS: Readonly<Record<string, string>> = {
  kv_read_repairs_total: "kv_fixes_total",
  kv_slots_in_sync: "kv_slots_in_step",
  kv_wal_batches_total: "kv_log_batches_total",
  kv_wal_records_total: "kv_log_records_total",
  kv_wal_sync_duration_seconds: "kv_log_sync_duration_seconds",
  kv_wal_written_bytes_total: "kv_log_written_bytes_total",
};

/**
 * These fields of an answer, and the same values under their old names. The type hides the old
 * names, so that our own code does not use them.
 * @param toOld Changes a value for its old name.
 */
export function withOldNames<Fields extends object>(
  fields: Fields,
  toOld: (value: Fields[keyof Fields], name: string) => unknown = (value) => value,
): Fields {
  const present = Object.entries(FIELDS).filter(([name]) => name in fields);
  const old = present.map(([name, oldName]) => [oldName, toOld(fields[name as keyof Fields], name)]);
  return { ...fields, ...Object.fromEntries(old) };
}

/** A family of metrics, and the same one under its old name. */
export function withDeprecatedAlias<Family extends { readonly name: string }>(family: Family): Family[] {
  const name = METRICS[family.name];
  return name === undefined ? [family] : [family, { ...family, name, help: `Old name of ${family.name}` }];
}
