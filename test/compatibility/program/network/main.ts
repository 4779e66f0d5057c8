// Shows what loopback hides: how many round trips each call of a build takes, also beside a crowd,
// and what survives a wrong token. It has the arguments and the report of ../main.ts.
import { fork } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { report } from "../answers.ts";
import { BUILD } from "../build.ts";
import { loadLibrary } from "../library/tracking.ts";
import { freePort } from "../servers/processes.ts";
import { Clock } from "./clock.ts";
import { countRoundTrips } from "./round-trips.ts";
import { liveThroughWrongToken } from "./wrong-token.ts";

const [port, token] = [freePort(), "admin-".repeat(8)];
const server = fork(new URL("server.js", import.meta.url), [BUILD, String(port), token]);
await once(server, "message");
const clock = new Clock();
const library = await loadLibrary();
await liveThroughWrongToken(library, port, token);
await countRoundTrips(library, clock, `127.0.0.1:${port}`, token);
writeFileSync("report.json", JSON.stringify(report()));
process.exit(0);
