// An Express application keeps serving while a storage node and then the leader are killed. It
// stores half of its sessions with our adapter, and the others with connect-redis on the Redis
// port.
import { afterAll, expect, test } from "vitest";
import { RedisServer } from "../../coordinator/redis/server.ts";
import { RateLimitStore } from "../../shared/adapters/rate-limit.ts";
import { SessionStore } from "../../shared/adapters/session.ts";
import { connect } from "../../shared/client/client.ts";
import { NO_SECURITY } from "../../shared/net/security.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { ClusterProcess, closeClusters } from "../support/processes/cluster-process.ts";
import { HAS_PACKAGES, load } from "./packages.ts";
import { Browser, express, type Handler, serve, sessions, type Site } from "./web.ts";

interface NodeRedis {
  connect(): Promise<NodeRedis>;
  close(): Promise<void>;
}

/** Visits by each visitor between two events. */
const STRETCH = 5;

afterAll(() => closeClusters());

/** Opens a page repeatedly. The application counts the visits in the session. */
class Visitor {
  /** Visits that were answered. */
  visits = 0;
  /** The count in the session. */
  counted = 0;
  readonly path: string;

  constructor(path: string) {
    this.path = path;
  }

  async visit(site: Site, isOver: () => boolean): Promise<void> {
    const browser = new Browser(site);
    while (!isOver()) {
      const count = await browser.open(this.path);
      if (count === undefined) continue;
      this.visits++;
      this.counted = Number(count);
    }
  }
}

test.skipIf(!HAS_PACKAGES)("no session is lost while a storage node and then the leader are killed", async () => {
  const cluster = await ClusterProcess.start({ coordinators: 2 });
  const kv = await connect(cluster.addresses, PATIENT);
  const options = { host: "127.0.0.1", port: 0, kv, security: NO_SECURITY, devCommands: false, log: () => {} };
  const port = await RedisServer.start(options);
  const { createClient } = load<{ readonly createClient: (options: object) => NodeRedis }>("redis");
  const { RedisStore } = load<{ readonly RedisStore: new (options: object) => object }>("connect-redis");
  const { rateLimit } = load<{ readonly rateLimit: (options: object) => Handler }>("express-rate-limit");
  const client = await createClient({ url: `redis://${port.address}` }).connect();

  const app = express();
  const errors: string[] = [];
  app.use(rateLimit({ windowMs: 3_600_000, limit: 1_000_000, store: new RateLimitStore(kv) }));
  app.use("/holdfast", sessions(new SessionStore(kv)));
  app.use("/redis", sessions(new RedisStore({ client })));
  const count: Handler = ({ session }, response) => {
    session.visits = (session.visits ?? 0) + 1;
    response.json(session.visits);
  };
  for (const path of ["/holdfast", "/redis"]) app.get(path, count);
  app.use((error, _request, _response, next) => {
    errors.push(String(error));
    next(error);
  });
  await using site = await serve(app);

  const visitors = ["/holdfast", "/redis", "/holdfast", "/redis"].map((path) => new Visitor(path));
  let isOver = false;
  const all = Promise.all(visitors.map((visitor) => visitor.visit(site, () => isOver)));
  const visited = async (): Promise<void> => {
    const goals = visitors.map(({ visits }) => visits + STRETCH);
    const isDone = (): boolean => visitors.every(({ visits }, index) => visits >= (goals[index] ?? 0));
    await until("visits", () => isDone());
  };
  await visited();
  await cluster.kill("B");
  await visited();
  await cluster.killCoordinator(await cluster.leader());
  await visited();
  isOver = true;
  await all;

  // The Redis port answers UNKNOWN if the leader dies during a write. express-session has sent the
  // page by then, so that visit is not in the session.
  expect(errors.filter((error) => !error.includes("UNKNOWN it may have happened"))).toEqual([]);
  for (const { path, visits, counted } of visitors)
    expect(counted).toBeGreaterThanOrEqual(path === "/redis" ? visits - errors.length : visits);
  await client.close();
  await port.stop();
  await kv.close();
});
