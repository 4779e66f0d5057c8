// Commands that manage applications and their tokens: apps, app add, app remove, tokens, token add
// and token revoke.
//
// The cluster keeps only a hash of a token, so the answer that creates one is the only place where
// it ever appears.

import { KvError } from "../../../shared/errors.ts";
import type { AppStatus, NewTokenAnswer } from "../../../shared/protocol/answers/applications.ts";
import { appNamed, appRows } from "../../../shared/protocol/applications/app-rows.ts";
import type { AppRow } from "../../../shared/protocol/answers/applications.ts";
import type { Arguments, ArgumentSpec, CommandSpec, Reply, ShellContext } from "../command.ts";
import { throwIfCancelled } from "../failure.ts";
import { required, withoutId } from "../parse.ts";
import { countOf, roundedText, safeKey, safeText, sizeText, type Style, tableLines } from "../text.ts";
import { agree, countKeys, deleteKeys, keysText, prefixText, YES } from "./delete-prefix.ts";

const APP: ArgumentSpec = { name: "app", kind: "app" };
const NO_APPS = "There are no applications yet. Add one with: app add <name>";
const ONLY_TOKEN = "Outside the shell, only the token goes to standard output.";

export const APPS: CommandSpec = {
  name: "apps",
  group: "applications",
  args: [],
  help: "applications, their size and traffic",
  details: [
    "size     of one copy of the keys and values; ~ marks an estimate",
    "rates    of the last minute",
    "clients  connections to the leader",
  ],
  examples: ["apps"],
  run: async (context) => {
    const { apps, notes } = await appRows(context);
    const lines = apps.length === 0 ? [NO_APPS] : appLines(apps, context.style);
    return { lines, notes: notes?.map(safeText) ?? [], json: { status: "ok", apps, notes } };
  },
};

export const APP_ADD: CommandSpec = {
  name: "app add",
  group: "applications",
  args: [{ name: "name", kind: "newapp" }],
  options: [{ name: "prefix", value: "prefix", help: "for a program that adds this prefix itself" }],
  help: "add an application, and show its token",
  details: ["Its token opens the keys that begin with <name>/, and hides that prefix.", ONLY_TOKEN],
  examples: ["app add shop", "app add billing --prefix billing:"],
  writes: true,
  checkWith: (args) => `tokens ${required(args, "name")}`,
  run: async (context, args) => {
    const { prefix } = args.options;
    const request = { op: "addapp", app: required(args, "name"), ...(prefix !== undefined && { prefix }) } as const;
    const answer = await context.call<"addapp">(request).catch(adviseOnLostToken);
    const keys = answer.hidden ? "Its keys begin with" : "It must begin its keys with";
    return tokenReply(context, answer, `Added ${answer.app}. ${keys} ${prefixText(answer.prefix)}.`);
  },
};

export const APP_REMOVE: CommandSpec = {
  name: "app remove",
  group: "applications",
  args: [{ ...APP, name: "name" }],
  options: [{ name: "delete-keys", help: "also delete its keys" }, YES],
  help: "remove an application and its tokens",
  details: ["It asks first if clients are connected, or if keys would be deleted."],
  examples: ["app remove shop", "app remove shop --delete-keys"],
  writes: true,
  checkWith: () => "apps",
  run: async (context, args) => {
    context.reached({ writes: false });
    const listed = appNamed((await context.call<"apps">({ op: "apps" })).apps, required(args, "name"));
    const { app, prefix } = listed;
    const counted = "delete-keys" in args.options ? await countKeys(context, prefix) : undefined;
    await agreeToLosses(context, args, listed, counted ?? 0);
    throwIfCancelled(context);
    context.reached({ writes: true });
    const emptied = counted === undefined ? undefined : await empty(context, listed, counted);
    const answer = await context.call<"removeapp">({ op: "removeapp", app });
    const clients = answer.clients + (emptied?.clients ?? 0);
    const keys = emptied
      ? `Deleted ${keysText(emptied.deleted, prefix)}.`
      : `Its keys stay, with the prefix ${prefixText(prefix)}.`;
    return {
      lines: [`Removed ${app}${disconnectedText(clients)}. ${keys}`],
      json: { ...withoutId(answer), clients, ...(emptied && { deleted: emptied.deleted }) },
    };
  },
};

export const TOKENS: CommandSpec = {
  name: "tokens",
  group: "applications",
  args: [{ ...APP, optional: true }],
  help: "names of the applications' tokens",
  details: ["clients counts connections to the leader, so not the users of REST."],
  examples: ["tokens", "tokens shop"],
  run: async (context, args) => {
    const { apps } = await context.call<"apps">({ op: "apps" });
    const name = args.words["app"];
    const shown = name === undefined ? apps : [appNamed(apps, name)];
    const tokens = shown.flatMap(({ app, tokens: own }) => own.map((token) => ({ app, ...token })));
    const rows = tokens.map((one) => [one.app, one.name, one.readOnly ? "read" : "write", String(one.clients)]);
    const none = apps.length === 0 ? NO_APPS : `There are no tokens. Add one with: token add ${name ?? "<app>"}`;
    const lines = rows.length === 0 ? [none] : tableLines(["app", "token", "may", ">clients"], rows, context.style);
    return { lines, json: { status: "ok", tokens } };
  },
};

export const TOKEN_ADD: CommandSpec = {
  name: "token add",
  group: "applications",
  args: [APP, { name: "name", kind: "newtoken", optional: true }],
  options: [{ name: "read-only", help: "the token cannot write" }],
  help: "give an application another token",
  details: ["To replace a token: add one, deploy it, then revoke the old one.", ONLY_TOKEN],
  examples: ["token add shop", "token add shop reports --read-only"],
  writes: true,
  checkWith: (args) => `tokens ${required(args, "app")}`,
  run: async (context, args) => {
    const { name } = args.words;
    const options = { ...(name !== undefined && { name }), ...("read-only" in args.options && { readOnly: true }) };
    const request = { op: "addtoken", app: required(args, "app"), ...options } as const;
    const answer = await context.call<"addtoken">(request).catch(adviseOnLostToken);
    const kind = answer.readOnly ? "read-only token" : "token";
    return tokenReply(context, answer, `Added the ${kind} ${answer.name} to ${answer.app}.`);
  },
};

export const TOKEN_REVOKE: CommandSpec = {
  name: "token revoke",
  group: "applications",
  args: [APP, { name: "name", kind: "token" }],
  help: "revoke a token, and end its connections",
  examples: ["token revoke shop 1"],
  writes: true,
  checkWith: (args) => `tokens ${required(args, "app")}`,
  run: async (context, args) => {
    const [app, name] = [required(args, "app"), required(args, "name")];
    const answer = await context.call<"revoketoken">({ op: "revoketoken", app, name });
    const line = `Revoked the token ${name} of ${app}${disconnectedText(answer.clients)}.`;
    return { lines: [line], json: withoutId(answer) };
  },
};

/** Only applications that add their prefix themselves need a column for it. */
function appLines(apps: readonly AppRow[], style: Style): readonly string[] {
  const rateText = (rate: number | null): string =>
    rate === null ? "?" : rate < 10 ? roundedText(rate) : String(Math.round(rate));
  const rows = apps.map(({ app, prefix, hidden, keys, bytes, exact, writesPerSecond, readsPerSecond, clients }) => [
    app,
    keys === null ? "?" : `${exact ? "" : "~"}${keys}`,
    bytes === null ? "?" : `${exact ? "" : "~"}${sizeText(bytes)}`,
    rateText(writesPerSecond),
    rateText(readsPerSecond),
    String(clients),
    hidden ? "" : safeKey(prefix),
  ]);
  const prefixTitle = apps.every(({ hidden }) => hidden) ? "" : "own prefix";
  return tableLines(["app", ">keys", ">size", ">writes/s", ">reads/s", ">clients", prefixTitle], rows, style);
}

function tokenReply(context: ShellContext, answer: NewTokenAnswer, done: string): Reply {
  const open = "This cluster has no admin token, so clients without a token reach every key.";
  return {
    intro: `${done} This token is shown only once:`,
    lines: [answer.token],
    notes: context.tokenKind === "none" ? [open] : [],
    json: withoutId(answer),
  };
}

/** A token whose answer was lost may exist, and cannot be shown again. */
function adviseOnLostToken(error: unknown): never {
  if (!(error instanceof KvError) || error.outcome !== "unknown") throw error;
  throw new KvError(error.code, `${error.message}; if a token was added, revoke it and add another`, error.details);
}

async function agreeToLosses(context: ShellContext, args: Arguments, listed: AppStatus, keys: number): Promise<void> {
  const losses = [
    ...(listed.clients > 0 ? [`disconnect ${countOf(listed.clients, "client")}`] : []),
    ...(keys > 0 ? [`delete ${keysText(keys, listed.prefix)}`] : []),
  ];
  if (losses.length > 0) await agree(context, args, `remove ${listed.app}, and ${losses.join(" and ")}`);
}

/**
 * Revokes the tokens, so that the application writes no more, and deletes its keys. It stays listed
 * until the end, so the same command can finish an interrupted run.
 */
async function empty(
  context: ShellContext,
  { app, prefix, tokens }: AppStatus,
  counted: number,
): Promise<{ readonly clients: number; readonly deleted: number }> {
  const resumeWith = `app remove ${app} --delete-keys`;
  let clients = 0;
  for (const [index, { name }] of tokens.entries()) {
    throwIfCancelled(context);
    context.reached({ writes: true, isBegun: index > 0, resumeWith });
    clients += (await context.call<"revoketoken">({ op: "revoketoken", app, name })).clients;
  }
  const deletion = { prefix, counted, level: "quorum", resumeWith, isBegun: tokens.length > 0 } as const;
  const deleted = await deleteKeys(context, deletion);
  throwIfCancelled(context);
  return { clients, deleted };
}

function disconnectedText(clients: number): string {
  return clients === 0 ? "" : `, and disconnected ${countOf(clients, "client")}`;
}
