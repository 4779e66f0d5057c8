// The rows of REST, beside etcd's JSON gateway. Both keep their connection open.
import { type Agent, type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";
import { type DataSet, FEW, SIZES } from "./data.ts";
import { rangeOf } from "./etcd-client.ts";
import { getting, type Keys, listingUsers, putting } from "./library.ts";
import { type Sides, type Task, task } from "./task.ts";

export function restTasks(sides: Sides<Keys>, data: DataSet): Task[] {
  return [
    task(`REST: list ${FEW} keys by prefix`, sides, (client) => listingUsers(data, (prefix) => client.scan(prefix))),
    ...SIZES.flatMap(([size, bytes]) => [
      task(`REST: put ${size}`, sides, (client) => putting(client, bytes)),
      task(`REST: get ${size}`, sides, (client) => getting(client, bytes)),
    ]),
  ];
}

export function restOfHoldfast(url: string, agent: Agent): Keys {
  return {
    put: (key, value) => ask(agent, "PUT", `${url}/keys/${key}`, { value }),
    get: async (key) => (await ask<{ value: string }>(agent, "GET", `${url}/keys/${key}`)).value,
    scan: async (prefix) => (await ask<{ keys: string[] }>(agent, "GET", `${url}/keys?prefix=${prefix}`)).keys,
  };
}

export function restOfEtcd(url: string, agent: Agent): Keys {
  const encoded = (bytes: string | Buffer): string => Buffer.from(bytes).toString("base64");
  const range = async (body: object): Promise<EtcdEntry[]> =>
    (await ask<{ kvs?: EtcdEntry[] }>(agent, "POST", `${url}/v3/kv/range`, body)).kvs ?? [];
  return {
    put: (key, value) => ask(agent, "POST", `${url}/v3/kv/put`, { key: encoded(key), value: encoded(value) }),
    get: async (key) => (await range({ key: encoded(key) })).map(({ value }) => decoded(value))[0],
    scan: async (prefix) => {
      const { key, rangeEnd } = rangeOf(prefix);
      const entries = await range({ key: encoded(key), range_end: encoded(rangeEnd), keys_only: true });
      return entries.map((entry) => decoded(entry.key));
    },
  };
}

/** As the gateway and `etcdctl` print it, in base64. */
export interface EtcdEntry {
  readonly key: string;
  readonly value: string;
}

export function decoded(base64: string): string {
  return Buffer.from(base64, "base64").toString();
}

async function ask<Answer>(agent: Agent, method: string, url: string, body?: object): Promise<Answer> {
  const headers = body && { "content-type": "application/json" };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(url, { agent, method, headers }, resolve)
      .on("error", reject)
      .end(body && JSON.stringify(body));
  });
  const answer = await text(response);
  if (response.statusCode !== 200) throw new Error(`HTTP ${response.statusCode}: ${answer}`);
  return JSON.parse(answer) as Answer;
}
