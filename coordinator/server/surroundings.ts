// What differs between a coordinator in a process of its own, and the leader of an embedded store
// inside an application (embedded/surroundings.ts).

import type { KvError } from "../../shared/errors.ts";
import type { InsideNetwork } from "../../shared/net/inside.ts";
import type { Alone } from "../core/alone.ts";
import { CoordinatorFiles } from "./state-files.ts";

export interface Surroundings {
  /** Where the coordinator listens and dials. Undefined: on TCP. */
  readonly network: InsideNetwork | undefined;
  /** Set if no other coordinator can exist. */
  readonly alone: Alone | undefined;
  /** Starts the write of the log in this process. If that blocks, a `durable` event is queued. */
  readonly flushLog: (() => void) | undefined;
  /** Without files, the coordinator has no vote, and `foundCluster` says which cluster it leads. */
  openFiles(clusterFile: string, warn: (text: string) => void): Promise<CoordinatorFiles> | undefined;
  /** Why an operation is not available here, once the cluster exists. */
  refusalOf(op: unknown): KvError | undefined;
  /** Gets what the core has thrown. */
  crashed(error: unknown): void;
  /** Gets each timer that wakes the core. */
  timerStarted(timer: NodeJS.Timeout): void;
}

export const OWN_PROCESS: Surroundings = {
  network: undefined,
  alone: undefined,
  flushLog: undefined,
  openFiles: (clusterFile, warn) => CoordinatorFiles.open(clusterFile, warn),
  refusalOf: () => undefined,
  crashed: (error) => {
    throw error;
  },
  timerStarted: () => {},
};
