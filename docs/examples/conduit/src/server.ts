// Opens the store or connects to a cluster, and serves the API until a signal.
import { serve } from "@hono/node-server";
import { connect } from "holdfast";
import { open } from "holdfast/embedded";
import { createApp } from "./app.ts";

const { HOLDFAST_CONNECT, HOST = "127.0.0.1", PORT = "3000" } = process.env;

// With `shared`, commands such as `backup` can reach the store.
const kv = HOLDFAST_CONNECT ? await connect(HOLDFAST_CONNECT.split(",")) : await open("./data", { shared: true });

const app = await createApp(kv);
const server = serve({ fetch: app.fetch, hostname: HOST, port: Number(PORT) }, ({ port }) => {
  console.log(`Conduit is at http://${HOST}:${port}/api`);
});

for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => server.close(() => void kv.close()));
