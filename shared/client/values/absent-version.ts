// `ifVersion` for a key that has no version. Null requires that it is absent. Undefined, which
// `entry?.version` gives, sets no condition.
import { warnWithCode } from "../warnings/warnings.ts";

/** It cannot be refused, because programs pass an optional `If-Match` header in this way. */
export function warnOfUndefinedVersion(): void {
  const advice = "Write ifVersion: entry?.version ?? null to require an absent key, or leave the property out";
  warnWithCode("HOLDFAST_UNDEFINED_VERSION", `ifVersion is undefined, so the write has no condition. ${advice}`);
}
