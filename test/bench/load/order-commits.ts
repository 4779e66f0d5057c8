// One commit that stores an order, queues its job, and adds a message to a stream.
//
// Each process has a user of its own, so the processes share only the queue and the stream. No
// worker takes the jobs, because its transactions would compete for the cores.
import { openClient, type Target } from "../systems/driver.ts";
import { libraryOf } from "../systems/library.ts";
import { loadBullMq } from "./jobs-load.ts";

export interface Shop {
  /** Commits one order. */
  add(): Promise<unknown>;
  close(): Promise<void>;
}

export async function openShop(target: Target, stream: string): Promise<Shop> {
  const { key } = await libraryOf(".", target.build);
  const { addJob, bullmqBackend } = await libraryOf("./bullmq", target.build);
  const { withBackend } = await loadBullMq();
  const kv = await openClient(target);
  const mails = new (withBackend(bullmqBackend(kv)).Queue)("confirmations", { connection: {} });
  await mails.waitUntilReady();
  const feed = kv.stream(stream);
  const order = { user: `user-${process.pid}`, item: "tea" };
  return {
    add: () => {
      const changes = kv.atomic();
      changes.putJson(key`orders:${order.user}~${new Date()}`, order);
      addJob(changes, mails, "confirm", order);
      changes.add(feed, order);
      return changes.commit();
    },
    close: async () => {
      await mails.close();
      await kv.close();
    },
  };
}
