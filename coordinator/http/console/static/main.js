// The console page. It shows an operator the whole cluster, and an application only its own data.
// The server enforces that. The page merely leaves out what the token cannot use.

import { startKeys } from "./keys/keys.js";
import { startParts } from "./parts.js";
import { startQueues } from "./queues.js";
import { isOperator, viewer } from "./viewer.js";

const kind = isOperator ? "operator" : "application";
for (const element of document.querySelectorAll(`[data-for]:not([data-for="${kind}"])`)) element.remove();
document.body.dataset.viewer = kind;
document.body.classList.toggle("read-only", viewer.readOnly);

startParts();
startKeys();
startQueues();
await (isOperator ? import("./cluster/cluster.js") : import("./application.js"));
