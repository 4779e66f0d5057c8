// A data directory for each test of `open`. Its clients are closed after the test.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, vi } from "vitest";
import { open, type OpenOptions } from "../../../coordinator/embedded/embedded.ts";
import { SharedAccess } from "../../../coordinator/embedded/sharing/shared-access.ts";
import type { SharedDirectory } from "../../../coordinator/embedded/sharing/shared-directory.ts";
import { attach, Clients } from "../../../coordinator/embedded/stores.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { openWith } from "../../../shared/client/embedded/open.ts";
import type { FileLayer } from "../../../storage-node/engine/wal/files.ts";
import { PATIENT } from "../../support/patient.ts";
import { readBatch } from "../../../storage-node/engine/wal/format.ts";
import { segmentNumber } from "../../../storage-node/engine/wal/segments.ts";

export let folder = "";
/** In `folder`. It does not exist at first. */
export let data = "";
const clients: KvClient[] = [];

export function useDataDirectories(): void {
  beforeEach(() => {
    folder = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-embedded-")));
    data = path.join(folder, "data");
  });
  afterEach(async () => {
    vi.restoreAllMocks();
    await Promise.all(clients.splice(0).map((kv) => kv.close()));
    fs.rmSync(folder, { recursive: true, force: true });
  });
}

export async function opened(directory = data, options: OpenOptions = {}): Promise<KvClient> {
  const kv = await open(directory, { ...PATIENT, ...options });
  clients.push(kv);
  return kv;
}

/** Opens `data` as another process would. The caller closes it. */
export function openedElsewhere(directory: SharedDirectory): Promise<KvClient> {
  const others = new Clients(data, new SharedAccess(directory), () => {});
  return openWith((_, options) => others.attach(options), data, { ...PATIENT, shared: true });
}

/** The node's log is written through `files`. */
export async function openedOn(files: FileLayer, directory = data): Promise<KvClient> {
  const kv = await openWith((given, options) => attach(given, options, files), directory, PATIENT);
  clients.push(kv);
  return kv;
}

/** A simulated disk has the node's format file, but `open` looks for it on the real one. */
export async function openedOnSimulated(files: FileLayer, directory = data): Promise<KvClient> {
  const kv = await openedOn(files, directory);
  fs.writeFileSync(path.join(directory, "up", "A", "format.json"), "");
  return kv;
}

export function batchesIn(name: string, bytes: Buffer) {
  const batches = [];
  for (let at = 0; ;) {
    const found = readBatch(bytes, at, segmentNumber(path.basename(name)) ?? -1);
    if (found.kind !== "batch") return batches;
    batches.push({ name, at, end: found.next, bytes: bytes.subarray(at, found.next) });
    at = found.next;
  }
}

export async function textOf(kv: KvClient, key: string): Promise<string | undefined> {
  return (await kv.get(key))?.text();
}

/** Each file below a directory, with its size and the time of its last change. */
export function listing(directory: string): string[] {
  return ["", ...fs.readdirSync(directory, { recursive: true, encoding: "utf8" }).sort()].map((name) => {
    const { size, mtimeMs } = fs.lstatSync(path.join(directory, name));
    return `${name} ${size} ${mtimeMs}`;
  });
}
