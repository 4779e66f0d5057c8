// Command-line code shared by both programs: `--version`, exit status 2 for usage errors, option
// parsers, and the programs' names in messages.

import { isUtf8 } from "node:buffer";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { type Command, InvalidArgumentError } from "commander";
import { type Address, formatAddress, parseAddress } from "../model/address.ts";
import { readFileSync } from "./stat-calls.ts";
import { IS_WINDOWS } from "./windows.ts";

/** How a child of `up` reports EADDRINUSE, so that `up` can try another port. */
export const PORT_TAKEN_STATUS = 98;

/** The exit status of a node or a Redis port that cannot start. */
export function refusalStatus(error: unknown): number {
  const isTaken = (error as NodeJS.ErrnoException | undefined)?.code === "EADDRINUSE";
  return isTaken && process.argv.includes("--with-parent") ? PORT_TAKEN_STATUS : 1;
}

/** @param start How to start the program, for error messages: `./runtime`. */
export function addCommonBehaviour(command: Command, start: string): Command {
  return command
    .version(ownVersion(), "--version", "print the version")
    .configureOutput({
      writeOut: (text) => void process.stdout.write(asTyped(text)),
      writeErr: (text) => void process.stderr.write(asTyped(text)),
      outputError: (text, write) => write(text.replace(/^error: /, `${command.name()}: `)),
    })
    .showHelpAfterError(`See ${start} --help.`)
    .exitOverride((error) => process.exit(error.exitCode === 0 ? 0 : 2));
}

const RAW_ARGUMENTS = "/proc/self/cmdline";

/**
 * Node.js turns each byte of an argument that is not UTF-8 into U+FFFD, so different keys would
 * become one. Only Linux still has the bytes.
 */
export function checkEncoding(command: Command, argv: readonly string[]): void {
  if (!argv.some((word) => word.includes("\ufffd")) || !existsSync(RAW_ARGUMENTS)) return;
  if (!isUtf8(readFileSync(RAW_ARGUMENTS)))
    command.error("error: an argument is not UTF-8; convert it with iconv, or store bytes with put --file");
}

export const HEALTH_TEXT = "port for health checks in plain HTTP, without a certificate: only /livez and /readyz";

/** Whether this is an installed package, and not a clone of the repository. */
export const IS_PACKAGE = import.meta.url.includes("/node_modules/");
/** `npm install --global` puts packages there, and their commands into the PATH. */
const IS_GLOBAL = import.meta.url.includes("/lib/node_modules/holdfast/");
const IN_CLONE = IS_WINDOWS ? "node " : "./";
const RUNTIME = IS_GLOBAL ? "holdfast" : IS_PACKAGE ? "npx holdfast" : `${IN_CLONE}runtime`;
const NODE_SERVER = IS_PACKAGE ? `${RUNTIME}-node` : `${IN_CLONE}node_server`;
/** Not a part of a path, such as `../runtime` or `./runtime.csv`. */
const PROGRAM_NAME = /(?<!\.)\.\/(?:runtime|node_server)(?![\w/-]|\.\w)|\bnpx holdfast(?:-node|(?= ))/g;

/**
 * Our texts name the programs as one starts them in a clone: `./runtime up`. In an installed
 * package that is `npx holdfast up`, and Windows needs `node runtime up`. Errors that reach an
 * application are not converted, so they say `npx holdfast up`.
 */
export function withProgramNames(text: string): string {
  return text.replaceAll(PROGRAM_NAME, (name) => (name.includes("node") ? NODE_SERVER : RUNTIME));
}

/**
 * Converts the programs' names in a text that is printed. Users' keys are in double quotes, and may
 * contain more of them, so all between the first and the last quote of a line stays as it is.
 */
export function asTyped(text: string): string {
  const parts = text.split(/(".*")/).map((part, index) => (index % 2 === 0 ? withProgramNames(part) : part));
  if (!IS_PACKAGE) return parts.join("");
  return parts
    .join("")
    .replace(/^runtime(?=: )/, "holdfast")
    .replace(/^node_server(?=: )/, "holdfast-node")
    .replace(/(?<=^Usage: )runtime\b/, RUNTIME)
    .replace(/(?<=^Usage: )node_server\b/, NODE_SERVER);
}

/** The version of this package. Using its own name works from dist/ and from the sources. */
export function ownVersion(): string {
  return (createRequire(import.meta.url)("holdfast/package.json") as { readonly version: string }).version;
}

/** For an option with a number. @throws InvalidArgumentError, as all functions below */
export function wholeNumber(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN;
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(`Expected a whole number from ${min} to ${max}.`);
  };
}

/** For an option that can be given several times. */
export function addAddresses(text: string, all: readonly string[] = []): readonly string[] {
  return [...all, ...addressesOf(text)];
}

export function addressOf(text: string): Address {
  try {
    return parseAddress(text);
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message);
  }
}

/** For a list with commas. */
export function addressesOf(text: string): readonly string[] {
  return text.split(",").map((item) => formatAddress(addressOf(item)));
}
