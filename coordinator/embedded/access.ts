// How a process reaches one embedded store: alone (exclusive-access.ts), or with others (sharing/).

import type { Attachment } from "../../shared/client/connection/attachment.ts";
import type { OpenOptions } from "../../shared/client/embedded/options.ts";
import { KvError } from "../../shared/errors.ts";

/** Calls of `open` may overlap each other, but none overlaps `close`. */
export interface Access {
  /** For each client. @throws KvError */
  open(options: OpenOptions): Promise<ClientAccess>;
  /** After the last client. `open` may follow. Never rejects. */
  close(): Promise<void>;
}

export type ClientAccess = Omit<Attachment, "directory" | "release">;

/** For a client whose store is gone. `final` and `cluster` end its search for a leader at once. */
export function replaced(directory: string, cluster: string, failure?: KvError): KvError {
  const text = failure?.message ?? `the store in ${directory} was closed or replaced. Open it again`;
  return new KvError("STORE_FAILED", text, { final: true, cluster });
}
