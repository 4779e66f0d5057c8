// How a process reaches one embedded store: alone (exclusive-access.ts), or with others (sharing/).

import type { Attachment, OpenOptions } from "../../shared/client/embedded/options.ts";

/** Calls do not overlap. */
export interface Access {
  /** For each client. @throws KvError */
  open(options: OpenOptions): Promise<ClientAccess>;
  /** After the last client. `open` may follow. Never rejects. */
  close(): Promise<void>;
}

export type ClientAccess = Omit<Attachment, "directory" | "release">;
