// Gives the shell's commands the library's streams, watches and collections. Each command has its
// own client.

import type { Change, KvClient } from "../../../shared/client/client.ts";
import { CLIENT_INTERNALS } from "../../../shared/client/requests/client-internals.ts";
import { KvError } from "../../../shared/errors.ts";
import type { WatchedChange } from "../../../shared/protocol/client-messages.ts";
import type { KeyAnswer, RecordWrite, ShellContext } from "../command.ts";
import { InterruptedError, UsageError } from "../failure.ts";
import { type CoordinatorConnection, FAILOVER_MS } from "./connection.ts";
import type { ShellOptions } from "./options.ts";
import { flushed } from "./output.ts";
import type { ShellStreams } from "./streams.ts";

interface RunningCommand {
  /** True after Ctrl-C, or when the output pipe is closed. */
  readonly isCancelled: () => boolean;
  /** Ends the retries of a write. */
  readonly signal: AbortSignal;
  readonly onNodeAwaited: (node: string) => void;
}

interface ClientAccess extends Pick<ShellContext, "streams" | "watch" | "records"> {
  readonly writeRecord: (write: RecordWrite, context: ShellContext) => Promise<KeyAnswer>;
}

export function clientAccess(
  { client, output, loadSchema = refuseSchema }: ShellOptions,
  connection: CoordinatorConnection,
  terminal: Pick<ShellStreams, "onInterrupt">,
  { isCancelled, signal, onNodeAwaited }: RunningCommand,
): ClientAccess {
  const withClient = async <Result>(work: (kv: KvClient) => Promise<Result>): Promise<Result> => {
    if (!client) throw new KvError("BAD_REQUEST", "this shell has no streams, watches or records");
    await using kv = await client((await connection.open()).address);
    if (isCancelled()) throw new InterruptedError();
    const finder = CLIENT_INTERNALS.get(kv)?.finder;
    if (finder) finder.onNodeAwaited = onNodeAwaited;
    return await work(kv);
  };
  /** Ends with the source, or when the user stops it. */
  const deliver = async <Item>(
    source: AsyncIterable<Item> & { close(): void },
    received: (item: Item) => void,
  ): Promise<void> => {
    const stopListening = terminal.onInterrupt(() => source.close());
    try {
      for await (const item of source) {
        received(item);
        if (output.writableNeedDrain) await flushed(output); // backpressure from a slow reader
        if (isCancelled()) break;
      }
    } finally {
      stopListening();
    }
  };
  return {
    streams: {
      add: (name, value, options) =>
        withClient(async (kv) => (await kv.stream(name, options).add(value, { timeoutMs: FAILOVER_MS, signal })).id),
      read: (name, options, received) =>
        withClient(async (kv) => {
          const reader = kv.stream(name).read(options);
          await deliver(reader, ({ id, value }) => received(id, value));
          return reader.lastId;
        }),
    },
    records: async (context, request) => {
      const { runRecords } = await import("../records/run.ts"); // other commands start faster without it
      // First, because the module may create the store and the collection.
      const option = request.args.options["schema"];
      const schema = option === undefined ? undefined : await loadSchema(option, request.name ?? "");
      return await withClient((kv) => runRecords(context, request, kv, { timeoutMs: FAILOVER_MS, signal }, schema));
    },
    writeRecord: async (write, context) => {
      const { writeRecordByKey } = await import("../records/by-key.ts");
      return await withClient((kv) => writeRecordByKey(context, write, kv, { timeoutMs: FAILOVER_MS, signal }));
    },
    watch: (prefix, changed) => withClient((kv) => deliver(kv.watch({ prefix }), (one) => changed(wireChange(one)))),
  };
}

/** A module cannot be unloaded, and a shell may share its process with a coordinator. */
function refuseSchema(): never {
  throw new UsageError("--schema only works in a single command", {
    hint: "run `./runtime records …` outside this shell",
  });
}

function wireChange({ key, entry, version }: Change): WatchedChange {
  const { value = null, expiresAt } = (entry?.toJSON() ?? {}) as { value?: WatchedChange["value"]; expiresAt?: Date };
  return { key, value, version, ...(expiresAt && { expiresAt: expiresAt.getTime() }) };
}
