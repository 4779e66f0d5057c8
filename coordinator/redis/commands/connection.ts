// Connection and server commands: HELLO, AUTH, SELECT, INFO and the rest of a client's handshake.
import { parseInteger, type Args } from "../arguments.ts";
import { client, setName } from "./client.ts";
import { command } from "./command.ts";
import { KEYLESS_COMMANDS } from "./table.ts";
import { REDIS_VERSION } from "./info.ts";
import { OK } from "../replies.ts";
import { RedisError, type Reply } from "../resp.ts";
import type { Command, RedisSession } from "../session.ts";

export const CLIENT_COMMANDS: Readonly<Record<string, Command>> = {
  hello: { arity: -1, open: true, run: hello },
  auth: { arity: -2, open: true, run: auth },
  quit: { arity: -1, open: true, immediate: true, run: quit },
  reset: { arity: 1, open: true, immediate: true, run: reset },
  select: { arity: 2, excludes: () => "all", run: select },
  client: { arity: -2, run: client },
  ...KEYLESS_COMMANDS,
  ping: { ...KEYLESS_COMMANDS.ping, run: ping },
  info: { arity: -1, run: (args, { port }) => port.info.text(args) },
  command: { arity: -1, run: command },
  // Redis's own test suite needs these two.
  config: { arity: -2, dev: true, run: config },
  function: { arity: -2, dev: true, run: () => OK },
};

/** `HELLO [2 | 3 [AUTH user password] [SETNAME name]]` */
function hello([version, ...args]: Args, session: RedisSession): Reply {
  if (version !== undefined && !/^(?:0|[1-9]\d*)$/.test(version))
    throw new RedisError("ERR Protocol version is not an integer or out of range");
  if (version !== undefined && version !== "2" && version !== "3")
    throw new RedisError("NOPROTO unsupported protocol version");
  for (let at = 0; at < args.length;) {
    const [option = "", first, second] = args.slice(at, at + 3);
    const name = option.toLowerCase();
    if (name === "auth" && second !== undefined) session.authenticate(first ?? "", second);
    else if (name === "setname" && first !== undefined) setName(first, session);
    else throw new RedisError(`ERR Syntax error in HELLO option '${option}'`);
    at += name === "auth" ? 3 : 2;
  }
  if (!session.isAuthenticated)
    throw new RedisError(
      "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> " +
        "<pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
    );
  if (version !== undefined) session.version = version === "3" ? 3 : 2;
  const { id, version: proto } = session;
  const fields = {
    server: "redis",
    version: REDIS_VERSION,
    proto,
    id,
    mode: "standalone",
    role: "master",
    modules: [],
  };
  return new Map<string, Reply>(Object.entries(fields));
}

/** Only `maxmemory` has an effect. It limits the memory of this process. */
function config([name = "", setting = "", value]: Args, { port }: RedisSession): Reply {
  if (`${name} ${setting}`.toLowerCase() === "set maxmemory") port.info.memoryMax = Number(parseInteger(value));
  return name.toLowerCase() === "get" ? new Map() : OK;
}

/** `AUTH [user] password` */
function auth(args: Args, session: RedisSession): Reply {
  if (args.length > 2) throw new RedisError("ERR syntax error");
  const [user = "default", password = ""] = args.length === 2 ? args : [undefined, args[0]];
  session.authenticate(user, password);
  return OK;
}

function ping(args: Args, { isInSubscribedMode }: RedisSession): Reply {
  const reply = KEYLESS_COMMANDS.ping.run(args); // throws if there are too many arguments
  return isInSubscribedMode ? ["pong", args[0] ?? ""] : reply;
}

function quit(_args: Args, session: RedisSession): Reply {
  session.close();
  return OK;
}

function reset(_args: Args, session: RedisSession): Reply {
  session.reset();
  return { status: "RESET" };
}

async function select([index]: Args, session: RedisSession): Promise<Reply> {
  session.select(index);
  await session.port.checkDatabase(index);
  return OK;
}
