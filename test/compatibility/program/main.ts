// Uses everything that a build of Holdfast offers, and writes the answers to report.json.
//
//   node main.js <folder of a build> <free ports…>      in an empty directory
//
// It asserts nothing: an error or a missing method is an answer like any other. It imports only
// types from this checkout, and runs one call at a time.
import { writeFileSync } from "node:fs";
import { report } from "./answers.ts";
import { useAdapters } from "./library/adapters.ts";
import { useClient } from "./library/client.ts";
import { useCollections } from "./library/collections.ts";
import { useEmbedded, useTesting } from "./library/hosts.ts";
import { useObjects } from "./library/objects.ts";
import { loadLibrary } from "./library/tracking.ts";
import { startCluster } from "./servers/cluster.ts";
import { useEvents } from "./servers/events.ts";
import { useLocalCluster } from "./servers/local-cluster.ts";
import { useNodeServer } from "./servers/node-server.ts";
import { offerCommandLines } from "./servers/processes.ts";
import { useRedis } from "./servers/redis.ts";
import { useAdministration, useRest } from "./servers/rest.ts";
import { useRuntime } from "./servers/runtime.ts";
import { useShell } from "./servers/shell.ts";

for (const name of Object.keys(process.env)) if (name.startsWith("HOLDFAST_")) delete process.env[name];

const library = await loadLibrary();
await offerCommandLines();
const cluster = await startCluster();
// These list and copy all keys, so they come first.
await useShell(cluster);
await useRuntime(cluster, library);
await useRest(cluster);
await useEvents(cluster);
await useRedis(cluster);
const kv = await useClient(cluster, library);
await useObjects(kv);
await useAdapters(kv, cluster, library);
void kv.close(); // in 0.5.0 it never resolves after a write with `signal: null`
await useAdministration(cluster);
await useNodeServer(cluster);
await useEmbedded(library);
await useCollections(library);
await useTesting(library);
await useLocalCluster(library);
writeFileSync("report.json", JSON.stringify(report()));
process.exit(0);
