// vitest runs this before each of BullMQ's test files. It makes Holdfast the default backend.
import { EventEmitter } from "node:events";
import { createRequire } from "node:module";
import path from "node:path";
import type * as BullMq from "bullmq";
import { afterAll } from "vitest";
import { bullmqBackend } from "../../shared/adapters/bullmq.ts";
import { connect } from "../../shared/client/client.ts";

const { HOLDFAST_SUITE_FOLDER: folder = "", HOLDFAST_SUITE_ADDRESS: address = "" } = process.env;

/** The tests pass a Redis client as `connection`, and close it. The backend ignores it. */
class UnusedConnection extends EventEmitter {
  async connect(): Promise<void> {}
  disconnect(): void {}
  async quit(): Promise<void> {}
}

const kv = await connect(address);
afterAll(() => kv.close());

// The suite has its own copy of BullMQ, which may have another version than ours.
const bullmq = createRequire(path.join(folder, "package.json"))("bullmq") as typeof BullMq;
bullmq.setDefaultBackendFactory(bullmqBackend(kv));

const { setConnectionFactory } = await import(path.join(folder, "tests", "utils", "connection-factory.ts"));
setConnectionFactory(() => new UnusedConnection());
