// The two endpoints of the console that an application's token opens: who is signed in, and the
// sizes, rates and hot keys that this token may see. They ask the leader with the caller's token,
// so the leader decides what the answer contains. Neither makes the nodes walk their keys: sizes
// come from the leader's cache.

import type { FastifyRequest } from "fastify";
import { wallClockMs } from "../../../shared/process/clock.ts";
import type { AppStats, HotKeysAnswer } from "../../../shared/protocol/answers/usage.ts";
import { HELLO } from "../../../shared/protocol/version.ts";
import type { Backend } from "../backend.ts";
import { appOf, isReadOnly } from "../callers.ts";
import type { Route } from "../routes.ts";

const HOT_KEYS_SHOWN = 5;

export interface Viewer {
  /** Absent for an operator. */
  readonly app?: string;
  /** The name of the application's token. */
  readonly token?: string;
  /** What the page's keys must begin with: an adopted prefix, or nothing. */
  readonly prefix: string;
  readonly readOnly: boolean;
}

export interface Traffic {
  readonly viewer: Viewer;
  /** Milliseconds since 1970, by the leader's clock. */
  readonly at: number;
  /** For an application: whether the cluster can have queues. Operators get it from the stream. */
  readonly sortsKeys: boolean;
  /** An application gets only its own row, without `prefix` and `clients`. */
  readonly apps: readonly (AppStats & { readonly prefix?: string; readonly clients?: number })[];
  readonly sizeAgeMs: number | null;
  readonly notes: readonly string[];
  readonly hot: Pick<HotKeysAnswer, "reads" | "writes" | "notes">;
}

export function trafficRoutes(backend: Backend): Route[] {
  return [
    {
      method: "GET",
      path: "/console/viewer",
      name: "consoleViewer",
      summary: "Who is signed in",
      forApps: true,
      answers: { 200: { description: "the application, if any, and whether its token may write" } },
      handle: async (request) => viewerOf(request),
    },
    {
      method: "GET",
      path: "/console/traffic",
      name: "consoleTraffic",
      summary: "Sizes and rates of applications, and hot keys",
      forApps: true,
      answers: { 200: { description: "what the token may see of them" } },
      refusals: [503],
      handle: async (request) => await trafficOf(backend.for(request), viewerOf(request)),
    },
  ];
}

function viewerOf(request: FastifyRequest): Viewer {
  const grant = appOf(request);
  if (!grant) return { prefix: "", readOnly: isReadOnly(request) };
  return { app: grant.app, token: grant.token, prefix: grant.hidden ? "" : grant.prefix, readOnly: grant.readOnly };
}

async function trafficOf(backend: Backend, viewer: Viewer): Promise<Traffic> {
  const [stats, { reads, writes, notes }, table, hello] = await Promise.all([
    backend.call<"appstats">({ op: "appstats" }),
    backend.call<"hotkeys">({ op: "hotkeys", limit: HOT_KEYS_SHOWN }),
    viewer.app === undefined ? backend.call<"apps">({ op: "apps" }) : undefined,
    backend.call<"hello">(HELLO),
  ]);
  const facts = new Map(table?.apps.map(({ app, prefix, clients }) => [app, { prefix, clients }]));
  // An application may have been added or removed between the answers.
  const apps = stats.apps.filter(({ app }) => table === undefined || facts.has(app));
  return {
    viewer,
    at: wallClockMs(),
    sortsKeys: hello.sortsKeys === true,
    apps: apps.map((row) => ({ ...row, ...facts.get(row.app) })),
    sizeAgeMs: stats.sizeAgeMs,
    notes: stats.notes ?? [],
    hot: { reads, writes, ...(notes && { notes }) },
  };
}
