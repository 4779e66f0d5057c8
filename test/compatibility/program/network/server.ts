// Serves a store of the build, on real time, until its parent ends.
//
//   server.js <folder of a build> <port> <token>
import { PATIENCE_MS } from "../answers.ts";
import { loadLibrary } from "../library/tracking.ts";

const [port, token = ""] = process.argv.slice(3);
process.on("disconnect", () => process.exit(0));
const { open } = (await loadLibrary())["./embedded"];
await open("store", { timeoutMs: PATIENCE_MS, port: Number(port), token });
process.send?.("listening");
