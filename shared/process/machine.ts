// What the records of a lock say about the machine on which their holder runs.

import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { hostname } from "node:os";

/** Containers on one machine share it. */
export function bootId(): string {
  return systemText("/proc/sys/kernel/random/boot_id") || hostname();
}

/** Empty if this system lacks the file, or hides it. */
export function systemText(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch {
    return "";
  }
}

/** Twelve hexadecimal digits, for the name of a file. */
export function shortHash(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 12);
}
