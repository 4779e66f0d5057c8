// Where a program that follows the manual of PREVIOUS_RELEASE has to change. A new release empties
// both lists.

export interface Break {
  /** The beginning of its line in the newest section of CHANGELOG.md. */
  readonly step: string;
}

export interface Edit extends Break {
  readonly file: string;
  readonly from: string;
  readonly to: string;
}

export interface Removal extends Break {
  /** As the failed test prints them. */
  readonly names: readonly string[];
}

/** What a user changes in the examples, to follow a step. */
export const EDITS: readonly Edit[] = [];

/** Commands, options and exports that the reference has named. */
export const REMOVALS: readonly Removal[] = [
  { step: "`NODE_ENV` has no effect on the library", names: ["Environment variables NODE_ENV"] },
  { step: "`tx.commit()` is gone", names: ["tx.commit"] },
  { step: "The constructors of `KvClient` and `TestCluster` are private", names: ["new TestCluster"] },
  { step: "Import the type `Found`", names: ["Deleted"] },
  { step: "`--database-0-for` is gone", names: ["redis --database-0-for", "up --database-0-for"] },
];
