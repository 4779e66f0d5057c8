// The /apps routes: add, list and remove applications, and add and revoke their tokens.
//
// The cluster keeps only a hash of a token, so the answer that creates one is the only place where
// it ever appears. That answer must not be cached.

import type { FastifyReply, FastifyRequest } from "fastify";
import { KvError } from "../../shared/errors.ts";
import { APP_NAME_CHARS_MAX, SCAN_LIMIT_MAX } from "../../shared/limits.ts";
import { checkName } from "../../shared/model/applications.ts";
import { hasAppToken } from "../../shared/model/token-text.ts";
import { appNamed, appRows } from "../../shared/protocol/applications/app-rows.ts";
import { type Backend, fieldsOf, type RawAnswer } from "./backend.ts";
import type { Route } from "./routes.ts";
import { closed } from "./schemas.ts";
import type { Schema } from "../../shared/protocol/answers/schema.ts";

const NAME_FORM = `1–${APP_NAME_CHARS_MAX} letters, digits, '.', '_' or '-'`;

const ADD_APP_BODY = closed(
  {
    app: { type: "string", description: NAME_FORM },
    prefix: { type: "string", description: "for a program that adds this prefix itself; default: <app>/, hidden" },
  },
  ["prefix"],
);
const ADD_TOKEN_BODY = closed(
  {
    name: { type: "string", description: `${NAME_FORM}; default: the next number` },
    readOnly: { type: "boolean", description: "the token cannot write" },
  },
  ["name", "readOnly"],
);
const DELETE_KEYS: Schema = {
  type: "boolean",
  description: "also delete its keys. If that is interrupted, send the request again",
};

export function applicationRoutes(backend: Backend): Route[] {
  return [
    {
      method: "POST",
      path: "/apps",
      name: "addApp",
      summary: "Add an application, with its first token",
      body: { schema: ADD_APP_BODY },
      answers: { 201: { description: "added; the token is shown only once", json: "NewToken" } },
      refusals: [400, 409, 415, 503, 504],
      handle: async (request, reply) => {
        const body = request.body as { readonly app: string; readonly prefix?: string };
        const app = checkedName(body.app, "an application");
        return created(reply, await backend.for(request).call<"addapp">({ op: "addapp", ...body, app }));
      },
    },
    {
      method: "GET",
      path: "/apps",
      name: "listApps",
      summary: "The applications, with their tokens' names, their size and their traffic",
      answers: { 200: { description: "sorted by name", json: "Apps" } },
      refusals: [503],
      handle: async (request) => await appRows(backend.for(request)),
    },
    {
      method: "GET",
      path: "/apps/{app}",
      name: "getApp",
      summary: "One application",
      answers: { 200: { description: "the application", json: "App" } },
      refusals: [400, 404, 503],
      handle: async (request) => {
        const app = appIn(request);
        return appNamed((await appRows(backend.for(request))).apps, app);
      },
    },
    ...tokenRoutes(backend),
    {
      method: "DELETE",
      path: "/apps/{app}",
      name: "removeApp",
      summary: "Remove an application and its tokens, and disconnect its clients",
      query: { deleteKeys: DELETE_KEYS },
      answers: { 200: { description: "removed", json: "RemovedApp" } },
      refusals: [400, 404, 503, 504],
      handle: async (request) => {
        const [own, app] = [backend.for(request), appIn(request)];
        const { deleteKeys } = request.query as { readonly deleteKeys?: boolean };
        if (deleteKeys === true) return await removeWithKeys(own, app, () => request.socket.writable);
        return fieldsOf(await own.call<"removeapp">({ op: "removeapp", app }));
      },
    },
  ];
}

function tokenRoutes(backend: Backend): Route[] {
  return [
    {
      method: "POST",
      path: "/apps/{app}/tokens",
      name: "addToken",
      summary: "Give an application another token",
      body: { schema: ADD_TOKEN_BODY, optional: true },
      answers: { 201: { description: "added; the token is shown only once", json: "NewToken" } },
      refusals: [400, 404, 409, 415, 503, 504],
      handle: async (request, reply) => {
        const body = request.body as { readonly name?: string; readonly readOnly?: boolean };
        if (body.name !== undefined) checkedName(body.name, "a token");
        const message = { op: "addtoken", app: appIn(request), ...body } as const;
        return created(reply, await backend.for(request).call<"addtoken">(message));
      },
    },
    {
      method: "DELETE",
      path: "/apps/{app}/tokens/{token}",
      name: "revokeToken",
      summary: "Revoke the token with this name, and end its connections",
      answers: { 200: { description: "revoked", json: "RevokedToken" } },
      refusals: [400, 404, 503, 504],
      handle: async (request) => {
        const name = checkedName((request.params as { readonly token: string }).token, "a token");
        const message = { op: "revoketoken", app: appIn(request), name } as const;
        return fieldsOf(await backend.for(request).call<"revoketoken">(message));
      },
    },
  ];
}

function appIn({ params }: FastifyRequest): string {
  return checkedName((params as { readonly app: string }).app, "an application");
}

/** @throws KvError BAD_REQUEST */
function checkedName(text: string, what: "an application" | "a token"): string {
  if (hasAppToken(text)) throw new KvError("BAD_REQUEST", "this is a token, not a name; GET /apps lists the names");
  checkName(text, what);
  return text;
}

function created(reply: FastifyReply, answer: object): RawAnswer {
  void reply.code(201).header("cache-control", "no-store");
  return fieldsOf(answer);
}

/**
 * Revokes the tokens, so that the application writes no more, deletes its keys, and removes it
 * last. So the same request can finish an interrupted one.
 */
async function removeWithKeys(backend: Backend, name: string, isAwaited: () => boolean): Promise<RawAnswer> {
  const { app, prefix, tokens } = appNamed((await backend.call<"apps">({ op: "apps" })).apps, name);
  let clients = 0;
  try {
    for (const token of tokens)
      clients += (await backend.call<"revoketoken">({ op: "revoketoken", app, name: token.name })).clients;
    const deleted = await deleteAll(backend, prefix, isAwaited);
    const answer = await backend.call<"removeapp">({ op: "removeapp", app });
    return { ...fieldsOf(answer), clients: clients + answer.clients, deleted };
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    const text = `${app} may be partly removed (${error.message}); send the request again`;
    throw new KvError("TIMEOUT", text, { problemTitle: "the removal was interrupted" });
  }
}

/** @returns how many keys were deleted */
async function deleteAll(backend: Backend, prefix: string, isAwaited: () => boolean): Promise<number> {
  let deleted = 0;
  let cursor: string | undefined;
  do {
    if (!isAwaited()) throw new KvError("CANCELLED", "the client has disconnected");
    const page = await backend.call<"scan">({ op: "scan", prefix, limit: SCAN_LIMIT_MAX, ...(cursor && { cursor }) });
    const results = page.keys.length === 0 ? [] : await backend.batch(page.keys.map((key) => ({ op: "delete", key })));
    const error = results.find((result) => result instanceof KvError);
    if (error) throw error;
    deleted += results.length;
    ({ cursor } = page);
  } while (cursor !== undefined);
  return deleted;
}
