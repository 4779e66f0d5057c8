// The API, on any client: a directory, ":memory:" or a cluster.
import type { KvClient } from "holdfast";
import { Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { cors } from "hono/cors";
import { prepareDb } from "./collections.ts";
import { sharedSecret, userIdIn } from "./credentials.ts";
import { answerError, type Env } from "./http.ts";
import { articleRoutes } from "./routes/articles.ts";
import { userRoutes } from "./routes/users.ts";

export async function createApp(kv: KvClient): Promise<Hono<Env>> {
  const [db, secret] = await Promise.all([prepareDb(kv), sharedSecret(kv)]);
  const app = new Hono<Env>();
  app.use(cors(), bodyLimit({ maxSize: 512 * 1024 }));
  app.use(async (c, next) => {
    const token = c.req.header("authorization")?.split(" ")[1];
    c.set("db", db);
    c.set("secret", secret);
    c.set("viewer", token ? await db.users.get(await userIdIn(token, secret)) : null);
    await next();
  });
  app.route("/api", userRoutes);
  app.route("/api", articleRoutes);
  app.onError(answerError);
  return app;
}
