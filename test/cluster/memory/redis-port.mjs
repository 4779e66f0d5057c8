// The Redis port of site.ts. Its arguments are its port and the address of the cluster.
//
// `./runtime redis` gives each operation ten seconds, which a slow machine misses under these loads.
import { RedisServer } from "../../../dist/coordinator/redis/server.js";
import { connect } from "../../../dist/shared/client/client.js";
import { DEADLINE_MS_MAX } from "../../../dist/shared/limits.js";
import { NO_SECURITY } from "../../../dist/shared/net/security.js";
import { tuneGarbageCollection } from "../../../dist/shared/process/garbage-collection.js";

tuneGarbageCollection();
const [port, ...seeds] = process.argv.slice(2);
const kv = await connect(seeds, { timeoutMs: DEADLINE_MS_MAX });
await RedisServer.start({
  host: "127.0.0.1",
  port: Number(port),
  kv,
  seeds,
  security: NO_SECURITY,
  blockingPops: true,
  log: console.warn,
});
console.log("listening");
