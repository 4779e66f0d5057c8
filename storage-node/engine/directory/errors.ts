// Why a data directory is refused.

export const START_EMPTY = "Start the node with an empty data directory: the other replicas have the data";

/** This program cannot open the directory. The message says why and what to do. */
export class DataDirectoryError extends Error {}
