// The application `blog`, which keeps one connection to each port while `shop` loads them. Its
// requests are large enough to count against the memory budgets.
import type { Socket } from "node:net";
import { expect } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import type { KvError } from "../../../shared/errors.ts";
import { request } from "../../coordinator/redis/talk.ts";
import { PATIENT } from "../../support/patient.ts";
import { ask, open, type Site } from "./site.ts";

const VALUE = `${"b".repeat(20_000)}the end`;

export interface Bystander extends AsyncDisposable {
  /** Writes and reads at each port. @returns the first wrong reply, or "" after a disconnect */
  useAllPorts(): Promise<string | undefined>;
  /** Closes the REST connection, which may have expired during a long wait. The next use reconnects. */
  leaveRest(): void;
}

export async function bystanderAt({ addresses, tokens }: Site): Promise<Bystander> {
  const kv = await connect(addresses.tcp, { ...PATIENT, token: tokens.blog });
  const redis = open(addresses.redis);
  let http: Socket | undefined = open(addresses.http);
  expect(await ask(redis, request("AUTH", tokens.blog))).toBe("+OK\r\n");
  const transaction = [["MULTI"], ["SET", "post", VALUE], ["GET", "post"], ["EXEC"], ["PING"]];
  const commands = transaction.map((words) => request(...words)).join("");
  const body = JSON.stringify({ operations: [{ op: "get", key: "post" }] }).padEnd(20_000);
  const fields = `Authorization: Bearer ${tokens.blog}\r\nContent-Type: application/json\r\nContent-Length: ${body.length}`;
  const batch = `POST /batch?timeoutMs=60000 HTTP/1.1\r\nHost: localhost\r\n${fields}\r\n\r\n${body}`;
  return {
    useAllPorts: async () => {
      const ofRedis = await ask(redis, commands, "+PONG");
      if (!ofRedis.includes("the end")) return ofRedis;
      http ??= open(addresses.http);
      const ofRest = await ask(http, batch, "}\n");
      if (!ofRest.includes("the end")) return ofRest;
      const ofLibrary = await kv.get("post").then(
        (entry) => entry?.text() ?? "absent",
        ({ code, message }: KvError) => `${code} ${message}`,
      );
      return ofLibrary === VALUE ? undefined : ofLibrary;
    },
    leaveRest: () => {
      http?.destroy();
      http = undefined;
    },
    [Symbol.asyncDispose]: async () => {
      redis.destroy();
      http?.destroy();
      await kv.close();
    },
  };
}
