// Handles options that belong to another command, such as `del apple --port 7402`.
//
// One parser knows the options of all commands, so it accepts each of them everywhere. Scripts may
// rely on that, so such an option only gets a warning. But a command must not run on the default
// cluster if the user has named another one: for a command that connects, `--host`, `--port` and
// `--join` mean `--connect`.
//
// `--host` alone is the exception. A script may pass it to every command as the interface to listen
// on, so it yields to the cluster of this directory and to HOLDFAST_CONNECT. Before a write,
// ignored-host.ts checks that it does not name another cluster.

import type { Command } from "commander";
import { DEFAULT_PORT, findDefaultSeeds } from "../../shared/client/connection/default-cluster.ts";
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

/** A `--host` that has yielded to the default cluster. */
export interface IgnoredHost {
  readonly host: string;
  /** For `--connect`. */
  readonly address: string;
  /** Describes the default cluster. */
  readonly cluster: string;
  /** Its addresses in HOLDFAST_CONNECT. */
  readonly seeds: readonly string[];
}

export interface MisplacedOptions {
  readonly ignoredHost?: IgnoredHost;
  /** The addresses that they name. */
  readonly connect?: readonly string[];
  /** The others, without dashes. */
  readonly unused: readonly string[];
  /** For stderr. */
  readonly warnings: readonly string[];
}

/**
 * @param program After parsing.
 * @param own The options of the command, without dashes.
 * @throws KvError if HOLDFAST_CONNECT is needed, and is no list of addresses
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
  const places = isUndecided ? unused.filter(isPlace) : [];
  const others = unused.filter((name) => !places.includes(name));
  const warnings = others.map((name) => `--${name} is not an option of this command`);
  if (places.length === 0) return { unused: others, warnings };
  if (places.includes("host") && /^[^:]+:\d+$/.test(host)) return { connect: [host], unused: others, warnings };
  const address = advertisedAddress({ host, port }, undefined);
  const configured = places.every((name) => name === "host") ? configuredCluster() : undefined;
  if (configured === undefined) return { connect: join ?? [address], unused: others, warnings };
  const ignored = `--host ${host} is ignored in favor of ${configured.cluster}; to override that, use --connect ${address}`;
  return { ignoredHost: { host, address, ...configured }, unused: others, warnings: [...warnings, ignored] };
}

/** The cluster that commands use by default. Undefined if that is only a guess. */
function configuredCluster(): Pick<IgnoredHost, "cluster" | "seeds"> | undefined {
  const { files, addresses, isGuess } = findDefaultSeeds();
  if (files.length > 0) return { cluster: `the cluster in ${files.join(" and ")}`, seeds: [] };
  return isGuess
    ? undefined
    : { cluster: `the cluster at ${addresses.join(",")} (HOLDFAST_CONNECT)`, seeds: addresses };
}
