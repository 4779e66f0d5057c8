// A web shop with sessions, a job queue and a stream, as a user would write it. The test replaces
// `open` by `connect` in a copy of this file.
import * as bullmq from "bullmq";
import express from "express";
import session from "express-session";
import { addJob, bullmqBackend } from "holdfast/bullmq";
import { open } from "holdfast/embedded";
import { SessionStore } from "holdfast/session";

const kv = await open("./data", { timeoutMs: 60_000 });
bullmq.setDefaultBackendFactory(bullmqBackend(kv));
const queue = new bullmq.Queue("mail", { connection: {} });
const feed = kv.stream("orders");

// A job that was active at a kill is retried after a second.
const soon = { lockDuration: 1_000, stalledInterval: 1_000, maxStalledCount: 1_000 };
const sendMail = async ({ data }) => void (await kv.put(`mailed:${data.id}`, "yes"));
new bullmq.Worker("mail", sendMail, { connection: {}, concurrency: 8, ...soon }).on("error", () => {});

const app = express();
app.use(session({ store: new SessionStore(kv), secret: "of a test", resave: false, saveUninitialized: false }));

app.post("/orders/:id", async ({ params: { id }, session }, response) => {
  const order = kv.atomic().putJson(`order:${id}`, { id }).add(feed, { id });
  addJob(order, queue, "confirm", { id });
  const { version } = await order.commit();
  session.lastOrder = id;
  await new Promise((resolve, reject) => session.save((error) => (error ? reject(error) : resolve())));
  response.json({ version });
});

app.get("/session", ({ session }, response) => response.json({ lastOrder: session.lastOrder }));

app.get("/cursor", async (_, response) => {
  const watch = kv.watch({ prefix: "order:", since: "now" });
  void watch.ready.then(() => watch.close());
  for await (const _change of watch); // only the loop advances the cursor
  response.json({ cursor: watch.cursor });
});

const server = app.listen(0, "127.0.0.1", () => console.log(server.address().port));
