// PUBLISH within a transaction or a script. It adds the message to the outbox of the working set,
// which the client's session sends after the commit. The receivers are not known yet, so the reply
// is 0.
import type { DataCommand } from "./data-command.ts";

export const PUBLISH: DataCommand = {
  arity: 3,
  keys: [0, 0, 0],
  writes: true,
  run: ([channel = "", payload = ""], { outbox }) => {
    outbox.add({ channel, payload });
    return 0;
  },
};
