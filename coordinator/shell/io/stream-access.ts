// Gives the shell's commands the streams of the client library. Each command has its own client.

import type { KvClient } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import type { StreamAccess } from "../command.ts";
import { InterruptedError } from "../failure.ts";
import type { CoordinatorConnection } from "./connection.ts";
import type { ShellOptions } from "./options.ts";
import { flushed } from "./output.ts";
import type { ShellStreams } from "./streams.ts";

/** @param isCancelled True after Ctrl-C, or when the output pipe is closed. */
export function streamAccess(
  { client, output }: ShellOptions,
  connection: CoordinatorConnection,
  terminal: Pick<ShellStreams, "onInterrupt">,
  isCancelled: () => boolean,
): StreamAccess {
  const withClient = async <Result>(work: (kv: KvClient) => Promise<Result>): Promise<Result> => {
    if (!client) throw new KvError("BAD_REQUEST", "this shell has no streams");
    await connection.open();
    const kv = await client(connection.target.address);
    try {
      if (isCancelled()) throw new InterruptedError();
      return await work(kv);
    } finally {
      await kv.close();
    }
  };
  return {
    add: (name, value, options) => withClient(async (kv) => (await kv.stream(name, options).add(value)).id),
    read: (name, options, received) =>
      withClient(async (kv) => {
        const reader = kv.stream(name).read(options);
        const stopListening = terminal.onInterrupt(() => reader.close());
        try {
          for await (const { id, value } of reader) {
            received(id, value);
            if (output.writableNeedDrain) await flushed(output); // backpressure from a slow reader
            if (isCancelled()) break;
          }
          return reader.lastId;
        } finally {
          stopListening();
        }
      }),
  };
}
