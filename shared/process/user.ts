// The user of this process. `os.userInfo` throws for an id that is not in /etc/passwd, as under
// `docker run --user`.

import { accessSync } from "node:fs";

/** The id that owns the files which this process creates. Windows has none: -1. */
export function userId(): number {
  return process.geteuid?.() ?? -1;
}

/** @param mode Such as `constants.W_OK`. */
export function isAllowed(file: string, mode: number): boolean {
  try {
    accessSync(file, mode);
    return true;
  } catch {
    return false;
  }
}
