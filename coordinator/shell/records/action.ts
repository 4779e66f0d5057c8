// What each action of `records` gets, and the commands that its messages name.
import { recordsCommand } from "../../../shared/client/collections/model/records-command.ts";
import { KvError } from "../../../shared/errors.ts";
import { escaped } from "../../../shared/text.ts";
import type { StoredCollection } from "../../records/stored-collection.ts";
import type { Arguments, ShellContext } from "../command.ts";

export interface Target {
  readonly name: string;
  readonly prefix?: string | undefined;
  readonly tenant?: string | undefined;
}

export interface Action {
  readonly context: ShellContext;
  readonly target: Target;
  readonly collection: StoredCollection;
  /** Those after the name of the action. */
  readonly words: readonly string[];
  readonly args: Arguments;
}

/** In backticks. */
export function commandFor(target: Target, ...words: readonly string[]): string {
  return escaped(`\`./runtime ${recordsCommand(target, ...words)}\``);
}

/** The command that finds what this one finds invalid. */
export function checkCommand({ target, args: { options } }: Action): string {
  return commandFor(target, "check", ...(options["schema"] === undefined ? [] : ["--schema", options["schema"]]));
}

export function incompleteDefinition(target: Target): KvError {
  const advice = `call the application's prepare(), and then run ${commandFor(target, "repair")}`;
  return new KvError("NOT_READY", `the collection ${target.name} has no complete definition; ${advice}`);
}
