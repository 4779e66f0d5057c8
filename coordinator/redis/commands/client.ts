// CLIENT: what a client tells about itself, and asks about the other clients of this port.
import { choiceOf, integerOf, optionsIn, type Words } from "../arguments.ts";
import { OK } from "../replies.ts";
import { RedisError, type Reply } from "../resp.ts";
import type { RedisSession } from "../session.ts";
import { withSubcommands } from "./subcommands.ts";

const NO_TRACKING = new Map<string, Reply>(Object.entries({ flags: new Set(["off"]), redirect: -1, prefixes: [] }));
const NO_CACHING = {
  error: "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
};
/** Other ports would go on, so this could not keep anybody from writing. */
const NO_PAUSE = {
  error: "NOPERM CLIENT PAUSE is not offered: the cluster has other clients than those of this port",
};

export const client = withSubcommands("client", {
  id: { arity: 2, help: "- the number of this connection.", run: (_words, { id }) => id },
  info: { arity: 2, help: "- about this connection.", run: (_words, session) => linesOf([session]) },
  list: { arity: -2, help: "[TYPE NORMAL | ID <id> ...] - about the clients of this port.", run: list },
  kill: {
    arity: -3,
    help: "<ip:port> | [ID <id>] [ADDR <ip:port>] [SKIPME (YES|NO)] - closes connections.",
    run: kill,
  },
  getname: { arity: 2, help: "- the name of this connection.", run: (_words, { name }) => (name === "" ? null : name) },
  setname: { arity: 3, help: "<name>", run: ([name = ""], session) => setName(name, session) },
  reply: { arity: 3, help: "(ON|OFF|SKIP) - whether this connection gets replies.", run: reply },
  setinfo: { arity: 4, help: "<attribute> <value> - accepted, without effect.", run: () => OK },
  "no-evict": { arity: 3, help: "(ON|OFF) - accepted, without effect.", run: toggle },
  "no-touch": { arity: 3, help: "(ON|OFF) - accepted, without effect.", run: toggle },
  unblock: { arity: -3, help: "<id> - answers 0, because it is not offered.", run: unblock },
  unpause: { arity: 2, help: "- accepted, without effect.", run: () => OK },
  pause: { arity: -3, help: "- not offered.", run: () => NO_PAUSE },
  tracking: { arity: -3, help: "OFF", run: tracking },
  trackinginfo: { arity: 2, help: "- tells that tracking is off.", run: () => NO_TRACKING },
  getredir: { arity: 2, help: "- answers -1, because tracking is off.", run: () => -1 },
  caching: { arity: 3, help: "- not offered.", run: () => NO_CACHING },
});

/** `CLIENT LIST [TYPE type | ID id …]` */
function list([option, ...words]: Words, { port }: RedisSession): Reply {
  const clients = port.clients();
  if (option === undefined) return linesOf(clients);
  if (choiceOf(option, "type", "id") === "type") return linesOf(words[0]?.toLowerCase() === "normal" ? clients : []);
  const ids = new Set(words.map((word) => Number(integerOf(word))));
  return linesOf(clients.filter(({ id }) => ids.has(id)));
}

function linesOf(clients: readonly RedisSession[]): Reply {
  return { text: clients.map((each) => `${lineOf(each)}\n`).join("") };
}

function lineOf({ id, peer, name, selected, transaction, version }: RedisSession): string {
  const fields = { id, addr: peer, name, flags: "N", db: selected, multi: transaction.isOpen ? 0 : -1, resp: version };
  const texts = Object.entries(fields).map(([field, value]) => `${field}=${value}`);
  return texts.join(" ");
}

/**
 * `CLIENT KILL address`, or `CLIENT KILL [ID id] [ADDR address] [SKIPME yes | no]`. Running
 * commands are still answered.
 */
function kill(words: Words, session: RedisSession): Reply {
  if (!session.mayWrite) throw new RedisError("NOPERM this token may only read, and CLIENT KILL closes connections");
  const [address, ...more] = words;
  const isOld = more.length === 0;
  const found = isOld ? session.port.clients().filter(({ peer }) => peer === address) : chosen(words, session);
  if (isOld && found.length === 0) throw new RedisError("ERR No such client");
  for (const each of found) each.close();
  return isOld ? OK : found.length;
}

/**
 * @throws RedisError for other options of Redis: without them, this would choose too many clients
 */
function chosen(words: Words, session: RedisSession): readonly RedisSession[] {
  const { id, addr, skipme } = optionsIn(words, { id: 1, addr: 1, skipme: 1 });
  const wanted = id && Number(integerOf(id[0], "ERR syntax error"));
  const skipsMe = choiceOf(skipme?.[0] ?? "yes", "yes", "no") === "yes";
  return session.port
    .clients()
    .filter((each) => (each !== session || !skipsMe) && (wanted ?? each.id) === each.id)
    .filter(({ peer }) => (addr?.[0] ?? peer) === peer);
}

export function setName(name: string, session: RedisSession): Reply {
  if (!/^[!-~]*$/.test(name))
    throw new RedisError("ERR Client names cannot contain spaces, newlines or special characters.");
  session.name = name;
  return OK;
}

/** Chooses whether the client gets replies. SKIP leaves out this one and the next. */
function reply([word]: Words, session: RedisSession): Reply {
  const mode = choiceOf(word, "on", "off", "skip");
  session.silence = mode === "on" ? 0 : mode === "off" ? Infinity : Math.max(session.silence, 2);
  return OK;
}

function toggle([word]: Words): Reply {
  choiceOf(word, "on", "off");
  return OK;
}

function unblock([id]: Words): Reply {
  integerOf(id); // it throws if this is no number
  return 0;
}

/** A client that expects messages about changes would go on with old values. */
function tracking([word = ""]: Words): Reply {
  if (word.toLowerCase() === "off") return OK;
  throw new RedisError("NOPERM this server does not tell clients about changes, so they must not cache values");
}
