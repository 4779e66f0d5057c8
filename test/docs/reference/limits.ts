// Generates the reference of the limits that docs/limits.md leaves out. A figure is only written out
// here if no single constant has it.
import { figure } from "./figures.ts";

export function limitsPage(): string {
  return `# Reference of limits

[Limits](../limits.md) has the limits that you plan for, and this page has all others. Unless it says otherwise, a request beyond a limit is refused, and changes nothing.

## Calls and transactions

| what | limit |
|---|---|
| concurrent operations of one client | ${figure("OPERATIONS_MAX", "requests/operation.ts")} |
| a value and its \`ifValue\` together | about the limit for one value |
| \`expiresAt\` | after 1970 |
| checks of a transaction, and its changes, with repeated keys | ${figure("ATOMIC_CHANGES_MAX")} each |
| a transaction with more than 256 KiB of keys that have control characters | can be refused below its usual size |
| a join's wait for another join | ${figure("JOIN_WAIT_MS")} in which no join of that transaction begins or ends |
| transactions that wait for [their turns](../guarantees.md#busy-keys) | ${figure("CLAIMS_BYTES_MAX")} per cluster, and ${figure("APP_CLAIMS_BYTES_MAX")} per application. One with a short key takes about 1 KiB. Further ones back off |
| queued waiters for locks | ${figure("LOCK_QUEUES_BYTES_MAX")} per cluster, enough for about 50,000. Further ones poll. Of one client's waiters for one lock, only ${figure("AT_LEADER_MAX", "locks/lock-waiters.ts")} count |
| concurrent scans and counts | ${figure("SCANS_MAX")} pages run in a cluster, and ${figure("SCANS_WAITING_MAX")} wait there. Further ones wait in the client library, within their \`timeoutMs\` |
| \`details.issues\` of a schema | ${figure("SCHEMA_ISSUES_MAX")}, with 200 steps in a path and ${figure("SCHEMA_ISSUE_CHARS_MAX")} characters in a text |

## Collections

| what | limit |
|---|---|
| the name of a collection or tenant | ${figure("COLLECTION_NAME_BYTES_MAX")}, as [\`key\`](../internals/formats.md#key-parts) encodes it. A collection's name has only letters, digits and \`_-.@+\` |
| the name of an index | ${figure("INDEX_NAME_CHARS_MAX")} letters, digits or \`_\`, and not \`id\` |
| schemas that an index remembers as checked | the last ${figure("INDEX_SCHEMAS_MAX")} |
| [the key](../internals/formats.md#collections) of a record or entry | 1,023 bytes, with the client's prefix. An indexed text takes at most 128 of them |
| \`from\`, \`to\` or \`startsWith\` of an indexed text | 100 encoded bytes |
| groups that a query selects with \`anyOf\` | ${figure("LIST_GROUPS_MAX")} |
| problems that \`check\` and \`repair\` return | the first ${figure("COLLECTION_PROBLEMS_MAX")}. \`repair\` mends the others, too |

## Watches and streams

| what | limit |
|---|---|
| the prefixes of all watches | ${figure("WATCH_PREFIX_BYTES_MAX")} per cluster, and half of that per application |
| changes that wait for a slow loop | ${figure("WAITING_MAX", "watches/watch.ts")}, or ${figure("WAITING_BYTES_MAX", "watches/watch.ts")}. Then its watch pauses. Once the watches of a client hold ${figure("BYTES_MAX", "watches/watch-budget.ts")}, each gets an equal share |
| elections or calls of \`open\` since the cursor of a backup or follower | 100. Then it reads all keys again |
| time that a listing can delay the purge of tombstones | ${figure("PURGE_DELAY_MS_MAX")}, or ${figure("APP_PURGE_DELAY_MS_MAX")} with an application's token. A listing that pauses for ten minutes delays nothing |
| what a live query reads | what a transaction may, or 1,001 keys without a scan, and at most ${figure("LIVE_QUERY_BYTES_MAX")}. With the changes that wait for its next run, it holds at most four times that |
| watches of live queries | one for each tenant or first segment of a key. The queries of a client share them |
| \`everyMs\` of a live query | from ${figure("LIVE_LIST_PAUSE_MS")} to ${figure("LIVE_QUERY_EVERY_MS_MAX")} |
| a stream's name | ${figure("STREAM_NAME_BYTES_MAX")}, with the client's prefix |
| a stream's message, with a small \`--max-value\` | 41 bytes less than a value |
| unconfirmed adds of one client | ${figure("STREAM_WAITING_ADDS_MAX")}, and ${figure("STREAM_WAITING_BYTES_MAX")} in all |

## BullMQ

| what | limit |
|---|---|
| an error's message; all stack traces | cut to ${figure("REASON_CHARS_MAX", "bullmq/store/limits.ts")} and ${figure("TRACES_CHARS_MAX", "bullmq/store/limits.ts")} characters |
| a queue's name, with its prefix | ${figure("QUEUE_BYTES_MAX", "bullmq/store/limits.ts")}, without \`~\` or a final \`/\` |
| the id of a job, scheduler or deduplication | about 950 bytes, minus the queue's name. In a flow, the ids of a child and its parent share this limit |
| a deduplication's \`ttl\` | cut to ten years |

## Redis port

| what | limit |
|---|---|
| a request | 8 MiB, and 131,072 arguments. More arguments close the connection |
| a pipeline whose client sends everything before it reads a reply, as redis-py does | 64 MiB. A larger one runs only in part, and the port closes the connection after 30 s |
| the commands of a MULTI | ${figure("QUEUED_MAX", "redis/multi-queue.ts")}, and ${figure("QUEUED_BYTES_MAX", "redis/multi-queue.ts")} in all |
| a reply | ${figure("REPLY_BYTES_MAX", "redis/resp.ts")}. Each element counts as at least 32 bytes, also within a script |
| unread replies of a pipeline | ${figure("UNSENT_BYTES_MAX", "redis/replies.ts")}. Further large ones become errors, \`UNKNOWN\` if the command may have written |
| a pattern of KEYS or SCAN | ${figure("PATTERN_BYTES_MAX", "redis/glob.ts")}, and no heavy backtracking |
| SRANDMEMBER with a negative count | ${figure("REPEATED_MAX", "redis/commands/set.ts")} members |
| applications' tokens at one port | 1,000 in use during the last minute |
| a list, with a \`--max-value\` above a transaction's size | can grow too large for LMOVE, RENAME and other changes of several keys |

### Lua scripts

A script with several keys has the limits of a transaction, but changes at most ${figure("ATOMIC_BATCH_KEYS")} keys. With one key, the limit on a transaction's size does not apply. A script is also stopped at these limits, even inside \`pcall\`:

| what | limit |
|---|---|
| declared keys | ${figure("KEYS_MAX", "lua/eval.ts")} |
| running time | ${figure("INSTRUCTIONS_MAX", "lua/vm.ts")} instructions, or ${figure("SCRIPT_MS_MAX", "lua/thread.ts")} |
| Lua's heap | 240 MiB, enough for 64 MiB of data or one string of 40 MiB |
| values that it reads | ${figure("LOADED_BYTES_MAX", "keyspace/optimistic.ts")}, but tens of MiB can time out |
| all its commands | ${figure("PASSED_BYTES_MAX", "lua/script-host.ts")} of arguments and ${figure("RECEIVED_BYTES_MAX", "lua/script-host.ts")} of replies |
| its own reply | ${figure("REPLY_BYTES_MAX", "redis/resp.ts")}, nested ${figure("LEVELS_MAX", "lua/reply-builder.ts")} levels deep |
| values that it makes with COPY, SETRANGE or a STORE command | ${figure("DERIVED_BYTES_MAX", "keyspace/working-set.ts")} at a time |

### Pub/sub

| what | limit |
|---|---|
| a channel or pattern | ${figure("CHANNEL_BYTES_MAX")} |
| a message | the limit for a value |
| messages of one MULTI or script | ${figure("MESSAGES_MAX", "pubsub/outbox.ts")}, and ${figure("BYTES_MAX", "pubsub/outbox.ts")} in all |
| subscriptions | ${figure("PORT_SUBSCRIPTIONS_MAX")} per port; ${figure("SUBSCRIPTIONS_MAX")} per cluster, with ${figure("SUBSCRIBED_BYTES_MAX")} of distinct names |
| patterns | ${figure("PATTERNS_MAX")} per cluster, and ${figure("PATTERN_WILDCARD_BYTES_MAX")} in all, counted from the first wildcard of each |
| requests that wait at a port | ${figure("PUBSUB_QUEUED_BYTES_MAX")}, and ${figure("PUBSUB_WAIT_MS_MIN")} without a leader |
| \`PUBSUB CHANNELS\` | ${figure("CHANNEL_LIST_BYTES_MAX")} of names, and ${figure("LIST_STEPS_MAX", "core/pubsub/subscriptions.ts")} steps of matching |
| ports that use pub/sub | ${figure("PORTS_MAX")} per application, counted once per token, and as many for operators. Further ones wait |
| a subscriber's backlog | ${figure("SUBSCRIBER_UNREAD_BYTES_MAX", "coordinator/redis/connection.ts")}. Then it is disconnected |
| a port's backlog at the leader | ${figure("PORT_UNREAD_BYTES_MAX")}, counted as base64. Then the port disconnects all its subscribers. A port that sends much also loses them when ${figure("PUBSUB_QUEUED_BYTES_MAX")} of requests wait at the leader |

Begin patterns with literal text: \`chat:*\` costs nothing for the channel \`news\`, but \`*:chat\` is tried for every message.

## Backups and imports

| what | limit |
|---|---|
| changes since a full backup | 4.29 billion |
| memory of a restore | 32 to 64 bytes for each key in the full backup or in the later changes |
| a dry run | names ${figure("NAMED_KEYS_MAX", "restore-plan.ts")} keys to restore and as many to delete; a terminal shows 20 of each |
| \`skippedKeys\` of an import from Redis | the first 10,000 |
| \`import\` | ${figure("IMPORT_LINE_BYTES_MAX")} for a line of NDJSON or CSV, and for a whole file in another format; ${figure("IMPORT_TITLE_ROWS_MAX")} rows of a title above the header |

## Cluster and tools

| what | limit |
|---|---|
| tokens of applications | ${figure("APP_TOKENS_MAX")} each, and ${figure("APPS_TOKENS_MAX")} in all |
| more than about 500 applications | need a \`--max-value\` of at least 512 KiB, because their table is one value |
| the name of an application or token | ${figure("APP_NAME_CHARS_MAX")} letters, digits, \`.\`, \`_\` or \`-\`, beginning with a letter or digit |
| the name of a zone | 64 such characters |
| an application's prefix | ${figure("APP_PREFIX_BYTES_MAX")}, without \`~\` or control characters. It cannot overlap \`holdfast:\` or another prefix |
| an operator's token | ${figure("TOKEN_CHARS_MIN", "net/auth.ts")} to ${figure("TOKEN_CHARS_MAX", "net/auth.ts")} printable characters, and ${figure("TOKENS_MAX", "net/auth.ts")} tokens in a file |
| a TLS or token file that is reloaded | ${figure("FILE_BYTES_MAX", "secrets/polled-files.ts")} |
| log lines that are not read | ${figure("LOG_BACKLOG_BYTES_MAX")} per process. It drops further ones, and later logs their number as \`dropped\` |
| an HTTP request | 10 s for its header, also on a new connection, and 60 s in all; 72 s between two requests |
| REST requests that wait for a starting coordinator | ${figure("EARLY_REQUESTS_MAX")}. Further ones get 503 |
| the console's lists | 20,000 keys |
| a record that the console saves | nested ${figure("DEPTH_MAX", "records/exact-json.ts")} levels deep |
| a client's \`name\` | ${figure("CLIENT_NAME_CHARS_MAX")} characters, without control characters |
| \`hotkeys\` | ${figure("HOT_KEYS_MAX")} keys of each kind |
| \`usage\` | ${figure("USAGE_LIMIT_MAX")} names; ${figure("USAGES_MAX")} requests run concurrently, and ${figure("USAGES_WAITING_MAX")} wait |
| \`advanceClock\` | 100 years in all |
| followers in \`status\` | ${figure("FOLLOWERS_MAX", "core/watch/followers.ts")}. A further one replaces the disconnected one that is furthest behind |

## Memory for clients

Each coordinator, storage node and Redis port has one budget for what it holds for its clients: **a quarter of the heap limit, and at least
${figure("BUDGET_BYTES_MIN", "net/memory-budget.ts")}**. \`NODE_OPTIONS=--max-old-space-size=<MiB>\` changes it.

A process first slows down clients that send too much. If that is not enough, it disconnects them or refuses their requests: first clients that
have stalled for ${figure("STALLED_MS", "net/memory-budget.ts")}, then [applications](../applications.md) that use more than an equal share. The log names each, and \`kv_clients_dropped_total\` counts
them.

Backpressure begins at 16 MiB of waiting requests at a coordinator, and at 64 MiB of large requests at a storage node or Redis port. An HTTP port that forwards to the leader answers 429 beyond ${figure("HELD_BYTES_MAX", "leader/forward.ts")} of bodies.

Amounts below ${figure("COUNTED_BYTES_MIN", "net/memory-budget.ts")} do not count towards the budget. A client that is alone, or within its share, can take the total to twice the budget.

| the client holds | eviction means |
|---|---|
| incomplete requests, or unread replies and events | its connection is closed |
| an open MULTI, a WATCH, or a running Redis command | \`TRYAGAIN\` |
| a \`POST /batch\` or \`POST /streams\` | 429, or \`OVERLOADED\` for the gets of a batch that has begun |

## Storage nodes

| what | limit |
|---|---|
| connections | ${figure("CONNECTIONS_MAX", "storage-node/server.ts")}, and every client that reads keeps one. The last 256, or a quarter if that is less, are reserved for coordinators and other nodes. Further clients read through the leader, and try the node again once a second |
| open files (\`ulimit -n\`) | connections take up to half of them |
| address space (\`ulimit -v\`) | LMDB maps the table into memory, so the table is limited to half of the address space. On a Raspberry Pi, that limit is 256 GiB |
| a partition that \`status\` names | has at least 64 MiB, and makes up a quarter of a node's data |
| the reserve on a volume below 1 GiB | 1/8 of the volume, and a value can take 1/32. A file system that reports no size has no reserve, and no disk metrics |
| memory for [receipts](../internals/protocol.md#the-leader-c) | ${figure("RECEIPTS_BYTES_MAX")}. After a failover, retries find their first attempts among the latest 250,000 or so updates of short keys. \`open\` keeps none |

## Stores in one process

Each store of [\`open\`](../embedded.md) takes open files and memory. \`open\` refuses a further store before the process reaches one of these limits. Outside Linux, it only checks the heap.

| limit | a small store takes | \`open\` leaves free |
|---|---|---|
| open files | 15. With \`shared\` 17, and up to 4 for each other client | 16, and 2 per store |
| V8's heap | 2.5 MB, and 1.4 MB outside it | 4 MiB per store, up to 256 MiB |
| address space | 9 MB. The first table can grow to half of it, and others to a quarter of the rest | 1 GiB |
| memory maps (\`vm.max_map_count\`) | 14 | 4,096 |
`;
}
