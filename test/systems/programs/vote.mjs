// A coordinator writes its vote in every iteration, also while it checks that the file is intact.
// It needs a clone, because the package has only bundles.
import { CoordinatorFiles } from "./node_modules/holdfast/dist/coordinator/server/state-files.js";
import { report } from "./holdfast.mjs";

/** Includes the first check. */
const WRITING_MS = 1_500;

const warnings = [];
const files = await CoordinatorFiles.open("cluster.json", (text) => warnings.push(text));
for (const end = Date.now() + WRITING_MS; Date.now() < end; await new Promise(setImmediate))
  files.saveVoter({ format: 1, seat: "coordinator:1", cluster: "a" });
await files.close();
report({ warnings });
