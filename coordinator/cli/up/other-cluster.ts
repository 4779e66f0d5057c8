// Warns if `./runtime up` is about to create a cluster beside nodes that were started by hand. The
// user may expect their data, and would find an empty cluster.

import { UP_DIRECTORY } from "../../../shared/client/connection/default-cluster.ts";
import { SEE_STATUS } from "../../diagnosis/sentences.ts";
import type { Flags } from "../flags.ts";
import { setupOf } from "../setup.ts";
import { nodesWithData } from "./copied-directory.ts";

/** Empty if `up` has a cluster already, or there are no such nodes. */
export async function otherClusterText(flags: Flags): Promise<string> {
  if (nodesWithData(UP_DIRECTORY).length > 0) return "";
  const { command, directories } = await setupOf(flags, undefined);
  if (directories.length === 0) return "";
  const commands = [command("runtime", ["down"])];
  for (const { port, holder } of directories)
    if (port !== undefined && holder === undefined) commands.push(`${command("node_server", [String(port)])} &`);
  const lines = [
    "This creates a new, empty cluster.",
    `Another one has data in ${directories.map(({ path }) => path).join(", ")}.`,
    `  To use that one, stop this one, and start its nodes. Then ${SEE_STATUS}:`,
    ...commands.map((one) => `    ${one}`),
  ];
  return `${lines.join("\n")}\n`;
}
