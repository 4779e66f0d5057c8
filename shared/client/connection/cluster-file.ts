// Reads a coordinator's cluster file, which has the cluster's id and addresses. That of an embedded
// store never changes, so the address of its port comes from a file beside it.

import path from "node:path";
import { checkedFields } from "../../process/checked-json.ts";
import type { ClusterFile } from "../../model/cluster-state.ts";
import { KvError } from "../../errors.ts";
import { isEmbeddedAddress } from "../../model/embedded-address.ts";
import { PORT_FILE, storeDirectory } from "../../process/data-directory.ts";
import { causeOf } from "../../process/denied-files.ts";
import { readFileSync } from "../../process/stat-calls.ts";

/** Returns undefined if there is no such file. @throws KvError if it is damaged, or too new */
export function readJson(file: string): Readonly<Record<string, unknown>> | undefined {
  let text: string;
  try {
    text = readFileSync(file, "utf8");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw new KvError("BAD_REQUEST", `${file} cannot be read: ${causeOf(error)}`);
  }
  const fields = checkedFields(text);
  if (!fields) throw damaged(file);
  const { format } = fields;
  if (typeof format === "number" && format > 1)
    throw new KvError(
      "UNSUPPORTED_PROTOCOL",
      `${file} was written by a newer version of Holdfast (format ${format}): upgrade this one`,
    );
  if (format !== 1) throw damaged(file);
  return fields;
}

function damaged(file: string): KvError {
  const directory = path.dirname(path.resolve(file));
  const isLocal = directory === storeDirectory(path.dirname(directory));
  const start = isLocal ? "restart the local cluster or the application" : "start with --join host:port of any node";
  return new KvError("BAD_REQUEST", `${file} is damaged; move it away and ${start}`);
}

/** @throws KvError if the file is damaged, or too new */
export function readClusterFile(file: string): ClusterFile | undefined {
  const found = readJson(file);
  if (found === undefined) return undefined;
  const { cluster, addresses } = found;
  const text = (item: unknown): boolean => typeof item === "string";
  if (!text(cluster) || !Array.isArray(addresses) || !addresses.every(text)) throw damaged(file);
  const known = found as typeof found & ClusterFile;
  const isStore = known.addresses.some(isEmbeddedAddress);
  return isStore ? { ...known, addresses: [...portOf(path.dirname(file)), ...known.addresses] } : known;
}

/** The address of the `port` of an embedded store, if it has one. */
export function portOf(store: string): string[] {
  try {
    const address = readJson(path.join(store, PORT_FILE))?.["address"];
    return typeof address === "string" ? [address] : [];
  } catch {
    return []; // the next `open` replaces it
  }
}
