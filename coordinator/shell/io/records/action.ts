// What each action of `records` gets, and the commands that its messages name.
import { KvError } from "../../../../shared/errors.ts";
import { escaped, shellWord } from "../../../../shared/text.ts";
import type { StoredCollection } from "../../../records/stored-collection.ts";
import type { Arguments, ShellContext } from "../../command.ts";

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

/** In backticks. Ids come from an application's users, so each word is safe in a POSIX shell. */
export function commandFor({ name, prefix, tenant }: Target, ...words: readonly string[]): string {
  const options = [...(prefix ? ["--prefix", prefix] : []), ...(tenant === undefined ? [] : ["--tenant", tenant])];
  return escaped(`\`./runtime records ${[name, ...words, ...options].map(shellWord).join(" ")}\``);
}

/** The command that finds what this one finds invalid. */
export function checkCommand({ target, args: { options } }: Action): string {
  return commandFor(target, "check", ...(options["schema"] === undefined ? [] : ["--schema", options["schema"]]));
}

export function incompleteDefinition(target: Target): KvError {
  const advice = `call the application's prepare(), and then run ${commandFor(target, "repair")}`;
  return new KvError("NOT_READY", `the collection ${target.name} has no complete definition; ${advice}`);
}
