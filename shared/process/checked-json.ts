// The checksum of a small JSON file, so that a flipped bit never passes for a vote, an address or
// a port:
//
//   {"format":1,"address":"127.0.0.1:7401","checksum":"sha256:…"}
//
// Releases up to 0.6.0 ignore that field, and their own files lack it. A later format has to keep
// it as it is, because it is checked before the format's number.

import { createHash } from "node:crypto";
import { type Fields, isObject, jsonIn } from "../json.ts";
import { readFileSync } from "./stat-calls.ts";

const PREFIX = "sha256:";
const DIGITS = 16;

export function withChecksum(fields: object): object {
  return { ...fields, checksum: checksumOf(fields) };
}

/** The fields without the checksum. Undefined if the text is damaged. */
export function checkedFields(text: string): Fields | undefined {
  const found = jsonIn(text);
  if (!isObject(found) || Array.isArray(found)) return undefined;
  const { checksum, ...fields } = found as Fields;
  if (checksum !== undefined) return checksum === checksumOf(fields) ? fields : undefined;
  const isRenamed = Object.values(fields).some((value) => typeof value === "string" && value.startsWith(PREFIX));
  return isRenamed ? undefined : fields;
}

/** None if the file is missing or damaged. */
export function checkedFieldsInFile(file: string): Fields {
  try {
    return checkedFields(readFileSync(file, "utf8")) ?? {};
  } catch {
    return {};
  }
}

function checksumOf(fields: object): string {
  return PREFIX + createHash("sha256").update(JSON.stringify(fields)).digest("hex").slice(0, DIGITS);
}
