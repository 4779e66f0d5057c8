// The rule of the tree that code decides by an error's `code` and `details`, and never by its text.
//
// It finds lines that search, cut or compare a message. It goes by the names of variables, and by
// literals of several words, so it catches the habit but proves nothing.

import { type SourceFile, withoutComments } from "./source-text.ts";

const MESSAGE = String.raw`(?:\b(?:message|reason|problem|why)\b(?:"\])?|\b(?:String|messageOf|causeOf)\(error)\)?`;
const SEARCH = String.raw`\??\.(?:includes|startsWith|endsWith|indexOf|search|split|match(?:All)?|replace(?:All)?)\(`;
const READS_TEXT = new RegExp(
  [
    MESSAGE + SEARCH,
    String.raw`\.(?:test|exec)\([\w.?( ]*(?:\)\.)?${MESSAGE}`,
    String.raw`\.message [!=]== (?!undefined)`,
    String.raw`${SEARCH}["\x60/][^"\x60/]*[a-z] [a-z]`,
    String.raw`/[^/"\x60]*[a-z] [a-z][^/]*/\w*\.(?:test|exec)\(`,
  ].join("|"),
);

/** For each reason, the files that may, and in how many lines. */
const ALLOWED: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  "the text comes from Node.js, a library, etcd or Redis": {
    "coordinator/embedded/ports.ts": 1,
    "coordinator/http/routes.ts": 1,
    "coordinator/http/validation.ts": 1,
    "coordinator/records/schema/refusals.ts": 1,
    "coordinator/redis/lua/thread.ts": 1,
    "coordinator/server/etcd/gateway.ts": 1,
    "coordinator/shell/import/json-entries.ts": 1,
    "coordinator/shell/redis/connection.ts": 1,
    "coordinator/shell/redis/server.ts": 2,
    "coordinator/shell/redis/source.ts": 1,
    "shared/bootstrap/start.mjs": 2,
    "shared/client/embedded/load.ts": 1,
    "shared/client/values/json.ts": 1,
    "shared/process/time-source.ts": 1,
    "shared/process/unix-sockets.ts": 1,
  },
  "only text comes back: a job's failure from BullMQ, and the readiness line from a child": {
    "coordinator/cli/up/demo.ts": 1,
    "shared/adapters/bullmq/backend-lifecycle.ts": 1,
  },
  "it hides a prefix, whatever the wording": {
    "shared/client/requests/prefix.ts": 2,
    "shared/protocol/applications/hidden-prefix.ts": 1,
  },
  "it says of what the claim is true that nothing was changed": {
    "shared/client/collections/writes/insert-many.ts": 1,
    "shared/client/requests/bulk/bulk-error.ts": 1,
    "shared/client/transactions/run-transaction.ts": 1,
  },
  "it is layout: line breaks, punctuation, and saying a thing once": {
    "coordinator/http/console/static/cluster/cluster.js": 1,
    "coordinator/http/watch.ts": 1,
    "coordinator/shell/failure.ts": 1,
    "shared/errors.ts": 1,
  },
};

export function messageReaders({ path, text }: SourceFile): string[] {
  const allowed = Object.values(ALLOWED).reduce((sum, files) => sum + (files[path] ?? 0), 0);
  const lines = withoutComments(text).split("\n");
  const found = lines.flatMap((line, index) => (READS_TEXT.test(line) ? [index + 1] : []));
  if (found.length < allowed) return [`${path}: reads fewer messages than message-readers.ts allows`];
  return found.length === allowed ? [] : [`${path}:${found.join()}: reads a message. Give the error \`details\``];
}
