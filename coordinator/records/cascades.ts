// Only Better Auth's adapter knows which of its records refer to each other. The stored definitions
// do not, so the shell and the console delete exactly one record.

/** A prefix such as `test_` counts as a part of the name. */
const OF_BETTER_AUTH = /(?:^|[_.-])auth\./;

/** For the user who deletes a record of this collection. */
export function cascadeWarning(name: string): string | undefined {
  if (!OF_BETTER_AUTH.test(name)) return undefined;
  return [
    "Nothing cascades. Records that refer to this one, such as a user's",
    "accounts and memberships, stay behind, and can make Better Auth fail.",
    "Its own API deletes them, too.",
  ].join("\n");
}
