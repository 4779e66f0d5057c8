// Speaks gRPC to etcd over plain HTTP/2, with the messages of etcd3's package. The client etcd3
// itself takes more CPU time for a small call than etcd does, which would flatter Holdfast.
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from "node:http2";
import path from "node:path";
import { load, PACKAGES } from "../../clients/packages.ts";
import type { Pair } from "./data.ts";
import type { Library } from "./library.ts";

/** What we use of protobufjs. */
interface Schema {
  lookupType(name: string): MessageType;
}

interface MessageType {
  encode(message: object): { finish(): Buffer };
  decode(bytes: Buffer): unknown;
}

interface Range {
  readonly header: { readonly revision: unknown };
  readonly kvs: readonly { readonly key: Buffer; readonly value: Buffer }[];
}

interface WatchResponse {
  readonly created: boolean;
  readonly watchId: unknown;
}

/** A frame begins with a flag for compression, and the length of its message. */
const HEAD_BYTES = 5;
/** So that flow control does not hold a large answer back. */
const WINDOW_BYTES = 16 * 1024 * 1024;
const TRANSACTION_KEYS = 1_000;

export class EtcdClient implements Library {
  readonly #schema = load<{ loadSync(file: string): Schema }>("protobufjs").loadSync(
    path.join(PACKAGES, "etcd3/proto/rpc.proto"),
  );
  readonly #session: ClientHttp2Session;
  /** All watches share one stream, as in etcd's own client. */
  readonly #watches: ClientHttp2Stream;
  #watchInput = Buffer.alloc(0);
  #onWatchCreated: (response: WatchResponse) => void = () => {};

  constructor(url: string) {
    this.#session = connect(url, { settings: { initialWindowSize: WINDOW_BYTES } });
    this.#session.on("connect", () => this.#session.setLocalWindowSize(WINDOW_BYTES));
    this.#session.on("error", () => {}); // the calls fail, too
    this.#watches = this.#open("Watch/Watch");
    this.#watches.on("data", (chunk: Buffer) => this.#receivedOnWatches(chunk)).on("error", () => {});
  }

  put(key: string, value: string): Promise<unknown> {
    return this.#call("Put", { key: Buffer.from(key), value: Buffer.from(value) });
  }

  async get(key: string): Promise<string | undefined> {
    const { kvs } = await this.#call<Range>("Range", { key: Buffer.from(key) });
    return kvs[0]?.value.toString();
  }

  async scan(prefix: string): Promise<string[]> {
    const { kvs } = await this.#call<Range>("Range", { ...rangeOf(prefix), keysOnly: true });
    return kvs.map(({ key }) => key.toString());
  }

  async putMany(pairs: readonly Pair[]): Promise<void> {
    for (let first = 0; first < pairs.length; first += TRANSACTION_KEYS) {
      const success = pairs.slice(first, first + TRANSACTION_KEYS).map(([key, value]) => ({
        requestPut: { key: Buffer.from(key), value: Buffer.from(value) },
      }));
      await this.#call("Txn", { success });
    }
  }

  /** A watch of etcd has only changes. So this reads the keys, and watches from that revision. */
  async watch(prefix: string): Promise<string[]> {
    const { header, kvs } = await this.#call<Range>("Range", rangeOf(prefix));
    const createRequest = { ...rangeOf(prefix), startRevision: Number(header.revision) + 1 };
    const { watchId } = await new Promise<WatchResponse>((resolve) => {
      this.#onWatchCreated = resolve;
      this.#watches.write(this.#frameOf("WatchRequest", { createRequest }));
    });
    this.#watches.write(this.#frameOf("WatchRequest", { cancelRequest: { watchId } }));
    return kvs.map(({ key }) => key.toString());
  }

  async deletePrefix(prefix: string): Promise<number> {
    const { deleted } = await this.#call<{ deleted: unknown }>("DeleteRange", rangeOf(prefix));
    return Number(deleted);
  }

  close(): void {
    this.#session.destroy();
  }

  #call<Response>(method: string, request: object): Promise<Response> {
    const chunks: Buffer[] = [];
    return new Promise((resolve, reject) => {
      const stream = this.#open(`KV/${method}`).end(this.#frameOf(`${method}Request`, request));
      stream.on("data", (chunk: Buffer) => chunks.push(chunk)).on("error", reject);
      stream.on("end", () => {
        if (chunks.length === 0) reject(new Error(`etcd has refused a call of ${method}`));
        else resolve(this.#messageOf(`${method}Response`, Buffer.concat(chunks)) as Response);
      });
    });
  }

  #open(method: string): ClientHttp2Stream {
    const headers = { ":method": "POST", "content-type": "application/grpc", te: "trailers" };
    return this.#session.request({ ":path": `/etcdserverpb.${method}`, ...headers });
  }

  #receivedOnWatches(chunk: Buffer): void {
    this.#watchInput = Buffer.concat([this.#watchInput, chunk]);
    while (this.#watchInput.length >= HEAD_BYTES) {
      const end = HEAD_BYTES + this.#watchInput.readUInt32BE(1);
      if (this.#watchInput.length < end) return;
      const response = this.#messageOf("WatchResponse", this.#watchInput.subarray(0, end)) as WatchResponse;
      this.#watchInput = this.#watchInput.subarray(end);
      if (response.created) this.#onWatchCreated(response);
    }
  }

  #frameOf(type: string, message: object): Buffer {
    const bytes = this.#schema.lookupType(`.etcdserverpb.${type}`).encode(message).finish();
    const head = Buffer.alloc(HEAD_BYTES);
    head.writeUInt32BE(bytes.length, 1);
    return Buffer.concat([head, bytes]);
  }

  #messageOf(type: string, frame: Buffer): unknown {
    return this.#schema.lookupType(`.etcdserverpb.${type}`).decode(frame.subarray(HEAD_BYTES));
  }
}

/** The range of the keys with a prefix. They are ASCII, so none continues with this last byte. */
export function rangeOf(prefix: string): { readonly key: Buffer; readonly rangeEnd: Buffer } {
  return { key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix}\xff`, "latin1") };
}
