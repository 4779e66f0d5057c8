// CLIENT and its subcommands. They only see the connections of this port, and for an application
// only its own.
import { parseChoice, parseInteger, parseOptions, type Args } from "../arguments.ts";
import { OK } from "../replies.ts";
import { checkReply, detached, RedisError, type Reply } from "../resp.ts";
import type { RedisSession } from "../session.ts";
import { withSubcommands } from "./subcommands.ts";

const NO_TRACKING = new Map<string, Reply>(Object.entries({ flags: new Set(["off"]), redirect: -1, prefixes: [] }));
const NO_CACHING = {
  error: "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
};
/** Clients of other ports would keep writing. */
const NO_PAUSE = {
  error: "NOPERM CLIENT PAUSE is not offered: the cluster has other clients than those of this port",
};
const NO_UNBLOCK = {
  error: "NOPERM CLIENT UNBLOCK is not offered: give the blocking pop a timeout, or close its connection",
};

export const client = withSubcommands("client", {
  id: { arity: 2, help: "- the number of this connection.", run: (_args, { id }) => id },
  info: { arity: 2, help: "- about this connection.", run: (_args, session) => linesOf([session]) },
  list: { arity: -2, help: "[TYPE (NORMAL|PUBSUB) | ID <id> ...] - about the clients of this port.", run: list },
  kill: {
    arity: -3,
    help: "<ip:port> | [ID <id>] [ADDR <ip:port>] [SKIPME (YES|NO)] - closes connections.",
    run: kill,
  },
  getname: { arity: 2, help: "- the name of this connection.", run: (_args, { name }) => (name === "" ? null : name) },
  setname: { arity: 3, help: "<name>", run: ([name = ""], session) => setName(name, session) },
  reply: { arity: 3, help: "(ON|OFF|SKIP) - whether this connection gets replies.", run: reply },
  setinfo: { arity: 4, help: "<attribute> <value> - accepted, without effect.", run: () => OK },
  "no-evict": { arity: 3, help: "(ON|OFF) - accepted, without effect.", run: toggle },
  "no-touch": { arity: 3, help: "(ON|OFF) - accepted, without effect.", run: toggle },
  unblock: { arity: -3, help: "- not offered.", run: () => NO_UNBLOCK },
  unpause: { arity: 2, help: "- accepted, without effect.", run: () => OK },
  pause: { arity: -3, help: "- not offered.", run: () => NO_PAUSE },
  tracking: { arity: -3, help: "OFF", run: tracking },
  trackinginfo: { arity: 2, help: "- reports that tracking is off.", run: () => NO_TRACKING },
  getredir: { arity: 2, help: "- answers -1, because tracking is off.", run: () => -1 },
  caching: { arity: 3, help: "- not offered.", run: () => NO_CACHING },
});

/** `CLIENT LIST [TYPE type | ID id …]` */
function list([option, ...args]: Args, { port }: RedisSession): Reply {
  const clients = port.clients();
  if (option === undefined) return linesOf(clients);
  if (parseChoice(option, "type", "id") === "type")
    return linesOf(clients.filter((each) => typeOf(each) === args[0]?.toLowerCase()));
  const ids = new Set(args.map((arg) => Number(parseInteger(arg))));
  return linesOf(clients.filter(({ id }) => ids.has(id)));
}

function typeOf({ subscriptions }: RedisSession): "normal" | "pubsub" {
  return subscriptions.size > 0 ? "pubsub" : "normal";
}

function linesOf(clients: readonly RedisSession[]): Reply {
  checkReply(clients.map(({ name }) => name));
  return { text: clients.map((each) => `${lineOf(each)}\n`).join("") };
}

function lineOf({ port: { app }, id, peer, name, selected, multi, version, subscriptions }: RedisSession): string {
  const fields = {
    id,
    addr: peer,
    name,
    flags: subscriptions.size > 0 ? "P" : "N",
    db: selected,
    sub: subscriptions.sizeOf("channel"),
    psub: subscriptions.sizeOf("pattern"),
    multi: multi.isOpen ? 0 : -1,
    resp: version,
    ...(app && { user: app.user }),
  };
  const texts = Object.entries(fields).map(([field, value]) => `${field}=${value}`);
  return texts.join(" ");
}

/**
 * `CLIENT KILL address`, or `CLIENT KILL [ID id] [ADDR address] [SKIPME yes | no]`. Running
 * commands are still answered.
 */
function kill(args: Args, session: RedisSession): Reply {
  if (!session.mayWrite) throw new RedisError("NOPERM this token may only read, and CLIENT KILL closes connections");
  const [address, ...more] = args;
  const isOldSyntax = more.length === 0;
  const found = isOldSyntax
    ? session.port.clients().filter(({ peer }) => peer === address)
    : filterClients(args, session);
  if (isOldSyntax && found.length === 0) throw new RedisError("ERR No such client");
  for (const each of found) each.close();
  return isOldSyntax ? OK : found.length;
}

/** @throws RedisError on Redis's other filters: ignoring them would kill too many clients */
function filterClients(args: Args, session: RedisSession): readonly RedisSession[] {
  const { id, addr, skipme } = parseOptions(args, { id: 1, addr: 1, skipme: 1 });
  const wanted = id && Number(parseInteger(id[0], "ERR syntax error"));
  const skipsMe = parseChoice(skipme?.[0] ?? "yes", "yes", "no") === "yes";
  return session.port
    .clients()
    .filter((each) => (each !== session || !skipsMe) && (wanted ?? each.id) === each.id)
    .filter(({ peer }) => (addr?.[0] ?? peer) === peer);
}

export function setName(name: string, session: RedisSession): Reply {
  if (!/^[!-~]*$/.test(name))
    throw new RedisError("ERR Client names cannot contain spaces, newlines or special characters.");
  session.name = detached(name);
  return OK;
}

/** SKIP suppresses its own reply and the next. */
function reply([arg]: Args, session: RedisSession): Reply {
  const mode = parseChoice(arg, "on", "off", "skip");
  session.skippedReplies = mode === "on" ? 0 : mode === "off" ? Infinity : Math.max(session.skippedReplies, 2);
  return OK;
}

function toggle([arg]: Args): Reply {
  parseChoice(arg, "on", "off");
  return OK;
}

/**
 * Refuses client-side caching: without invalidation messages, a client would serve stale values.
 */
function tracking([arg = ""]: Args): Reply {
  if (arg.toLowerCase() === "off") return OK;
  throw new RedisError("NOPERM this server sends no invalidation messages, so clients must not cache values");
}
