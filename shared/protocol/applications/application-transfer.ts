// What `follow`, `switchover` and `restore` share to move a table of applications between clusters,
// with the operations `exportapps` and `importapps`.
import { KvError } from "../../errors.ts";
import { lineBytesMax } from "../../limits.ts";
import type { Application } from "../../model/applications.ts";
import { utf8Bytes } from "../../model/record.ts";

/** For the other fields of `importapps`. */
const ENVELOPE_BYTES = 128;

/** The table is one request, and `--max-value` limits those. @throws KvError TOO_LARGE */
export function checkFitsLine(applications: readonly Application[], valueBytesMax: number): void {
  const bytes = utf8Bytes(JSON.stringify(applications));
  if (bytes + ENVELOPE_BYTES <= lineBytesMax(valueBytesMax)) return;
  const text = `the table of applications has ${bytes} bytes, which is too much for that cluster`;
  throw new KvError("TOO_LARGE", `${text}: start it with a --max-value of that size`);
}

export function isSameTable(a: readonly Application[], b: readonly Application[]): boolean {
  return a === b || JSON.stringify(a) === JSON.stringify(b);
}
