// A web server on `open`, with a counter, a queue and a stream.
import { expect } from "vitest";
import type { Server } from "./project.ts";

export interface ShopPorts {
  readonly shop: number;
  /** These two are the options of `open`. */
  readonly port: number;
  readonly http: number;
}

export function shopSource({ shop, port, http }: ShopPorts): string {
  return `import { createServer } from "node:http";
import { Queue, setDefaultBackendFactory, Worker } from "bullmq";
import { attempt } from "holdfast";
import { addJob, bullmqBackend } from "holdfast/bullmq";
import { open } from "holdfast/embedded";
import { z } from "zod";

const kv = await open("./data", ${JSON.stringify({ timeoutMs: 60_000, port, http })});
const feed = kv.stream("feed", { schema: z.object({ user: z.string(), item: z.string() }) });
await attempt(kv.put("stock:tea", "100", { ifAbsent: true }));
setDefaultBackendFactory(bullmqBackend(kv));
const mails = new Queue("mails", { connection: {} });
new Worker("mails", async ({ data }) => console.log("Thank you, " + data.user), { connection: {} });

createServer(async ({ method, url }, response) => {
  if (method !== "POST") return response.end("Shop");
  const order = Object.fromEntries(new URL(url, "http://localhost").searchParams);
  const changes = kv.atomic().increment("stock:" + order.item, -1, { min: 0 }).add(feed, order);
  addJob(changes, mails, "confirm", order);
  await changes.commit();
  response.end("Thank you!");
}).listen(${shop}, "127.0.0.1", () => console.log("listening"));`;
}

/** Orders tea, and waits for the worker's mail. */
export async function buy(server: Server, { shop }: ShopPorts, user: string): Promise<void> {
  const answer = await fetch(`http://127.0.0.1:${shop}/orders?user=${user}&item=tea`, { method: "POST" });
  expect(await answer.text()).toBe("Thank you!");
  await expect.poll(() => server.printed).toContain(`Thank you, ${user}`);
}
