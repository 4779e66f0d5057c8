// For `node --import`: imitates the system in IMITATED_SYSTEM, also in child processes.
import { syncBuiltinESMExports } from "node:module";
import { imitateMacOS, imitateSharedPort, imitateWindows } from "./imitations.mjs";

const { IMITATED_SYSTEM, SHARED_PORT } = process.env;
({ macOS: imitateMacOS, Windows: imitateWindows })[IMITATED_SYSTEM]();
if (SHARED_PORT !== undefined) imitateSharedPort(Number(SHARED_PORT));
syncBuiltinESMExports();
