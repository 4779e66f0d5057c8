// `records --schema` runs a module of the application, which may start its workers. The command
// would abandon their jobs when it ends, so they take none.

/** The module may load another copy of this package. */
const IDLE = Symbol.for("holdfast.bullmq.idle-workers");

/** For the rest of the process's life. */
export function keepWorkersIdle(): void {
  Reflect.set(globalThis, IDLE, true);
}

export function areWorkersIdle(): boolean {
  return IDLE in globalThis;
}
