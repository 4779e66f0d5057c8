// How the parts of the core answer a client's request.
import type { KvError } from "../../shared/errors.ts";
import type { ClientNumber } from "./sequencer/operation.ts";

export interface Replies {
  /** Sends a complete answer, with its `id` and `status`. */
  readonly send: (client: ClientNumber, message: object) => void;
  readonly answer: (client: ClientNumber, id: number, body: object) => void;
  readonly refuse: (client: ClientNumber, id: number, error: KvError) => void;
}
