// The HTTP(S) client for etcd's JSON gateway. If a response is not JSON, the error names the likely
// misconfiguration.

import { Agent, type IncomingMessage, request as requestPlain } from "node:http";
import { Agent as TlsAgent, request as requestTls } from "node:https";
import { lookupHost } from "../../../shared/net/lookup.ts";
import { parseAddress } from "../../../shared/model/address.ts";
import type { TlsMaterial } from "../../../shared/net/sockets.ts";
import { clearTimeout, setTimeout } from "../../../shared/process/timers.ts";

/** An etcd accepts requests of 1.5 MB, and answers with at most two such values in base64. */
const ANSWER_CHARS_MAX = 8 * 1024 * 1024;

/** Closes the connections that were made with a previous certificate. */
const IDLE_MS_MAX = 60_000;

export type Json = Readonly<Record<string, unknown>>;

export interface JsonRequest {
  readonly path: string;
  readonly body: object;
  /** From `auth/authenticate`. */
  readonly token?: string | undefined;
  readonly timeoutMs: number;
}

/** The server has closed the connection without an answer. */
export class ConnectionReset extends Error {}

export class JsonClient {
  readonly #tls: boolean;
  readonly #material: TlsMaterial | undefined;
  readonly #agent: Agent;

  /** @param material For TLS. Default: the CA certificates of Node.js. */
  constructor(tls: boolean, material: TlsMaterial | undefined, lookup = lookupHost) {
    this.#tls = tls;
    this.#material = material;
    const options = { keepAlive: true, lookup };
    this.#agent = tls ? new TlsAgent({ ...options, timeout: IDLE_MS_MAX }) : new Agent(options);
  }

  /**
   * @param endpoint `host:port`
   * @throws Error if there is no answer in time, or none that is JSON
   */
  post(endpoint: string, { path, body, token, timeoutMs }: JsonRequest): Promise<{ ok: boolean; answer: Json }> {
    return new Promise((resolve, reject) => {
      const headers = { "content-type": "application/json", ...(token !== undefined && { authorization: token }) };
      const options = { ...parseAddress(endpoint), path, method: "POST", headers, agent: this.#agent };
      // The material may have been reloaded. The agent has separate connections for each.
      const request = this.#tls ? requestTls({ ...options, ...this.#material }) : requestPlain(options);
      const fail = (error: Error): void => {
        clearTimeout(timer);
        reject(error);
        request.destroy();
        request.socket?.destroy(); // V9: the agent would keep it, although it may not lead to an etcd
      };
      const timer = setTimeout(() => fail(new Error("no answer")), timeoutMs);
      request.on("error", (error) => fail(this.#explained(error)));
      request.on("response", (response) => {
        readText(response)
          .then((text) => {
            clearTimeout(timer);
            resolve(parse(response.statusCode ?? 0, text));
          })
          .catch(fail);
      });
      request.end(JSON.stringify(body));
    });
  }

  /** Requests in flight fail. */
  close(): void {
    this.#agent.destroy();
  }

  #explained({ code = "", message }: NodeJS.ErrnoException): Error {
    // etcd resets the connection if only one side uses TLS.
    const advice = this.#tls ? "if it has no TLS, use etcd://" : "if it needs TLS, use etcds://";
    if (code === "ECONNRESET") return new ConnectionReset(`${code}; ${advice}`);
    if (code === "EPROTO") return new Error(`${code}; ${advice}`);
    return new Error(/^E[A-Z]+$/.test(code) ? code : message);
  }
}

async function readText(response: IncomingMessage): Promise<string> {
  let text = "";
  for await (const chunk of response.setEncoding("utf8")) {
    text += String(chunk);
    if (text.length > ANSWER_CHARS_MAX) throw new Error("its answer is too long");
  }
  return text;
}

function parse(status: number, text: string): { ok: boolean; answer: Json } {
  try {
    return { ok: status === 200, answer: JSON.parse(text) as Json };
  } catch {
    throw new Error(strangeAnswer(status, text));
  }
}

function strangeAnswer(status: number, text: string): string {
  if (status === 404)
    return "its JSON API is off (status 404). Start it with --enable-grpc-gateway, or with `enable-grpc-gateway: true` in its configuration file";
  if (text.includes("CommonName"))
    return "it has users, and then it refuses certificates with a common name. Use one whose subject has no CN";
  return `status ${status} without JSON, so it may not be an etcd`;
}
