// Handles options that belong to another command, such as `del apple --port 7402`.
//
// One parser knows the options of all commands, so it accepts each of them everywhere. Scripts may
// rely on that, so such an option only gets a warning. But a command must not run on the default
// cluster if the user has named another one: for a command that connects, `--host`, `--port` and
// `--join` mean `--connect`.

import type { Command } from "commander";
import { DEFAULT_PORT } from "../../shared/client/connection/default-cluster.ts";
import { advertisedAddress, reachableHost } from "../../shared/net/sockets.ts";

/** Scripts pass the same of these to every command. */
const SHARED = /^(?:tls-.*|.*token-file|insecure|cluster-file|json)$/;

interface Places {
  readonly connect?: readonly string[];
  readonly clusterFile?: string;
  readonly join?: readonly string[];
  readonly host: string;
  readonly port?: number;
}

export interface MisplacedOptions {
  /** The addresses that they name. */
  readonly connect?: readonly string[];
  /** The others, without dashes. */
  readonly unused: readonly string[];
}

/**
 * @param program After parsing.
 * @param own The options of the command, without dashes.
 */
export function misplacedOptions(program: Command, own: readonly string[]): MisplacedOptions {
  const unused = program.options
    .filter((option) => !option.hidden && !option.negate) // `--no-http` is a value of `--http`
    .filter((option) => program.getOptionValueSource(option.attributeName()) === "cli")
    .map((option) => option.name())
    .filter((name) => !own.includes(name) && !SHARED.test(name));
  const { connect, clusterFile, join, host, port = DEFAULT_PORT } = program.opts<Places>();
  const isUndecided = own.includes("connect") && connect === undefined && clusterFile === undefined;
  // All interfaces are somewhere to listen, and name no cluster.
  const isWildcard = reachableHost(host) !== host;
  const isPlace = (name: string): boolean => (name === "host" ? !isWildcard : name === "port" || name === "join");
  if (!isUndecided || !unused.some(isPlace)) return { unused };
  return {
    connect: join ?? [advertisedAddress({ host, port }, undefined)],
    unused: unused.filter((name) => !isPlace(name)),
  };
}
