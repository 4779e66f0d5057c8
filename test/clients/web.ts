// Express applications, and browsers that visit them, for the tests in this folder.
import { once } from "node:events";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { load } from "./packages.ts";

/** A session with what our applications keep in it. */
interface Session {
  readonly cookie: { maxAge: number };
  user?: string;
  visits?: number;
  regenerate(done: (error: unknown) => void): void;
  destroy(done: (error: unknown) => void): void;
}

interface Request {
  readonly params: Readonly<Record<string, string>>;
  readonly session: Session;
  readonly sessionID: string;
}

interface Response {
  json(body: unknown): void;
}

export type Handler = (request: Request, response: Response) => void;
type ErrorHandler = (error: unknown, request: Request, response: Response, next: (error: unknown) => void) => void;

export interface Express {
  use(handler: Handler | ErrorHandler): void;
  use(path: string, handler: Handler): void;
  get(path: string, handler: Handler): void;
  listen(port: number, host: string): Server;
}

export function express(): Express {
  return load<() => Express>("express")();
}

/** @param name Of the cookie */
export function sessions(store: object, name = "session"): Handler {
  const session = load<(options: object) => Handler>("express-session");
  return session({ store, name, secret: "secret", resave: false, saveUninitialized: false });
}

export interface Site extends AsyncDisposable {
  readonly url: string;
}

export async function serve(app: Pick<Express, "listen">): Promise<Site> {
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.asyncDispose]: async () => {
      server.close();
      server.closeAllConnections();
      await once(server, "close");
    },
  };
}

/** Keeps the cookie of a site, and never deletes it. */
export class Browser {
  readonly #site: Site;
  #cookie = "";

  constructor(site: Site) {
    this.#site = site;
  }

  /** Returns what the page says. Undefined if the application has failed. */
  async open(path: string): Promise<unknown> {
    const response = await fetch(this.#site.url + path, { headers: { cookie: this.#cookie } });
    this.#cookie = response.headers.get("set-cookie")?.split(";")[0] ?? this.#cookie;
    const text = await response.text();
    return response.ok ? JSON.parse(text) : undefined;
  }
}
