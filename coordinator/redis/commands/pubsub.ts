// PUBLISH, SUBSCRIBE and their relatives. The leader relays messages between all ports, and stores
// nothing ("Pub/sub" in docs/redis.md).
import type { SubscriptionKind } from "../pubsub/channels.ts";
import type { Args } from "../arguments.ts";
import { RedisError, type Reply } from "../resp.ts";
import { type Command, NO_REPLY, type RedisSession } from "../session.ts";
import { PUBLISH } from "./publish.ts";
import { withSubcommands } from "./subcommands.ts";

export const PUBSUB_COMMANDS: Readonly<Record<string, Command>> = {
  publish: { arity: PUBLISH.arity, writes: true, run: publish },
  subscribe: changing(-2, (args, session) => subscribe("channel", args, session)),
  psubscribe: changing(-2, (args, session) => subscribe("pattern", args, session)),
  unsubscribe: changing(-1, (args, { subscriptions }) => subscriptions.unsubscribe("channel", args)),
  punsubscribe: changing(-1, (args, { subscriptions }) => subscriptions.unsubscribe("pattern", args)),
  pubsub: { arity: -2, run: (args, session) => pubsub(args, session) },
};

function publish(...[args, { publisher }, tx]: Parameters<Command["run"]>): Reply | Promise<Reply> {
  if (tx !== undefined) return PUBLISH.run(args, tx.workingSet);
  const [channel = "", payload = ""] = args;
  return publisher.publish({ channel, payload });
}

/** A command that changes subscriptions. It has no reply, but pushes a confirmation for each name. */
function changing(arity: number, change: (args: Args, session: RedisSession) => Promise<void>): Command {
  return {
    arity,
    immediate: true,
    excludes: () => "all",
    run: (args, session) =>
      session.multi.isOpen
        ? session.refuse("NOPERM subscriptions cannot change within MULTI. Send this command before or after it")
        : change(args, session).then(() => NO_REPLY),
  };
}

/** Names that ask for keyspace notifications, such as `__keyevent@0__:expired` or `__key*__:*`. */
const NOTIFICATIONS = { channel: /^__key(?:space|event)@/, pattern: /^__key(?:space|event)?[@*?[]/ };

async function subscribe(kind: SubscriptionKind, names: Args, { subscriptions }: RedisSession): Promise<void> {
  // An accepted subscription would wait forever, and the application would not notice.
  if (names.some((name) => NOTIFICATIONS[kind].test(name)))
    throw new RedisError(
      "NOPERM this server sends no keyspace notifications; nothing was subscribed. Instead, PUBLISH after each " +
        "write, or follow keys with `watch` of the package holdfast",
    );
  await subscriptions.subscribe(kind, names);
}

const NO_SHARDS = {
  error: "NOPERM this server has no sharded channels. Instead, use PUBSUB CHANNELS and PUBSUB NUMSUB",
};

const pubsub = withSubcommands("pubsub", {
  channels: { arity: -2, help: "[<pattern>] - the channels that have subscribers, at any port.", run: channels },
  numsub: { arity: -2, help: "[<channel> ...] - how many subscribers they have, at all ports.", run: numsub },
  numpat: {
    arity: 2,
    help: "- how many different patterns have subscribers, at any port.",
    run: (_args, { port }) => port.hub.channels.patternCount(),
  },
  shardchannels: { arity: -2, help: "- not offered.", run: () => NO_SHARDS },
  shardnumsub: { arity: -2, help: "- not offered.", run: () => NO_SHARDS },
});

async function channels(args: Args, { port }: RedisSession): Promise<Reply> {
  if (args.length > 1)
    throw new RedisError("ERR unknown subcommand or wrong number of arguments for 'CHANNELS'. Try PUBSUB HELP.");
  return await port.hub.channels.activeChannels(args[0]);
}

async function numsub(names: Args, { port }: RedisSession): Promise<Reply> {
  const counts = await port.hub.channels.subscriberCounts(names);
  return names.flatMap((name, index) => [name, counts[index] ?? 0]);
}
