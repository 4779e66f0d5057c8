// GET /usage and GET /hotkeys: who fills the disk, and which keys are hot.

import {
  DEADLINE_MS_MAX,
  HOT_KEYS_DEFAULT,
  HOT_KEYS_MAX,
  USAGE_LIMIT_DEFAULT,
  USAGE_LIMIT_MAX,
  USAGE_TIMEOUT_MS_DEFAULT,
} from "../../shared/limits.ts";
import type { RequestOf } from "../../shared/protocol/operations.ts";
import { type Backend, fieldsOf } from "./backend.ts";
import type { Route } from "./routes.ts";

type QueryOf<Op extends "usage" | "hotkeys"> = Omit<RequestOf<Op>, "id" | "op">;

export function usageRoutes(backend: Backend): Route[] {
  return [
    {
      method: "GET",
      path: "/usage",
      name: "usage",
      forApps: true,
      summary: "Keys and bytes below a prefix, by its next level and by application",
      query: {
        prefix: { type: "string", examples: ["orders:"] },
        limit: { type: "integer", minimum: 1, maximum: USAGE_LIMIT_MAX, default: USAGE_LIMIT_DEFAULT },
        timeoutMs: { type: "integer", minimum: 1, maximum: DEADLINE_MS_MAX, default: USAGE_TIMEOUT_MS_DEFAULT },
      },
      answers: { 200: { description: "the largest names first", json: "Usage" } },
      refusals: [400, 413, 429, 503, 504],
      handle: async (request) =>
        fieldsOf(await backend.for(request).call<"usage">({ op: "usage", ...(request.query as QueryOf<"usage">) })),
    },
    {
      method: "GET",
      path: "/hotkeys",
      name: "hotKeys",
      forApps: true,
      summary: "The keys that were read and written most in the last minute",
      query: { limit: { type: "integer", minimum: 1, maximum: HOT_KEYS_MAX, default: HOT_KEYS_DEFAULT } },
      answers: { 200: { description: "the hottest first", json: "HotKeys" } },
      refusals: [400, 503],
      handle: async (request) =>
        fieldsOf(
          await backend.for(request).call<"hotkeys">({ op: "hotkeys", ...(request.query as QueryOf<"hotkeys">) }),
        ),
    },
  ];
}
