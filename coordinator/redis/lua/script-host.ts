// The host's side of one run of a script: it answers the questions of the prelude (vm.ts), counts
// what passes through `redis.call`, and collects the reply.
import { randomInt } from "node:crypto";
import type { Args } from "../arguments.ts";
import { type Failure, isFailure, RedisError, type Reply, replyBytes } from "../resp.ts";
import { decodeDouble, encodeValue } from "./abi.ts";
import { formatInteger, packInteger, parseUnsigned, unpackInteger } from "./integers.ts";
import { ReplyBuilder, untilNul } from "./reply-builder.ts";
import type { ScriptCommands } from "./script-commands.ts";
import { withoutTailCalls } from "./source.ts";
import { type Host, KILLED, type Sent } from "./vm.ts";

/** All arguments of a script's commands. The working set may keep them, outside of Lua's memory. */
export const PASSED_BYTES_MAX = 64 * 1024 * 1024;
/** All replies of its commands. They cost time, but hardly any of Lua's instructions. */
const RECEIVED_BYTES_MAX = 256 * 1024 * 1024;

export class ScriptHost implements Host {
  /** Set if an error has ended the script. */
  failure: Failure | undefined;
  readonly #sha: string;
  readonly #source: string;
  readonly #commands: ScriptCommands;
  readonly #builder = new ReplyBuilder();
  #hasStarted = false;
  /** Of the next command. */
  #args: string[] = [];
  #passedBytes = 0;
  #receivedBytes = 0;
  #lastCommandError: string | undefined;

  constructor(sha: string, source: string, commands: ScriptCommands) {
    this.#sha = sha;
    this.#source = source;
    this.#commands = commands;
  }

  get reply(): Reply {
    return this.failure ?? this.#builder.reply;
  }

  /** The size of the script's reply, and of the arguments that its writes and messages come from. */
  get bytes(): number {
    return this.#passedBytes + (this.failure?.error.length ?? this.#builder.bytes);
  }

  send(kind: Sent, text: string): void {
    if (kind !== "argument") return this.#builder.add(kind, text);
    this.#passedBytes += replyBytes(text);
    if (this.#passedBytes > PASSED_BYTES_MAX)
      throw new RedisError(`TOO_LARGE a script can pass ${PASSED_BYTES_MAX} bytes to its commands; nothing was done`);
    this.#args.push(text);
  }

  ask([question = "", ...args]: Args): string {
    if (question === "command") return encodeValue(this.#command(), args[0] === "3" ? 3 : 2);
    return encodeValue(this.#answer(question, args), 2);
  }

  #command(): Reply {
    const reply = this.#commands.call(this.#args);
    this.#args = [];
    this.#receivedBytes += replyBytes(reply);
    if (this.#receivedBytes > RECEIVED_BYTES_MAX)
      throw new RedisError(
        `TOO_LARGE a script can get ${RECEIVED_BYTES_MAX} bytes from its commands; nothing was done`,
      );
    if (isFailure(reply)) this.#lastCommandError = reply.error;
    return reply;
  }

  #answer(question: string, [first = "", second = "", third = ""]: Args): Reply {
    switch (question) {
      case "start":
        if (this.#hasStarted) throw new RedisError("ERR a script cannot start another script");
        this.#hasStarted = true;
        return this.#sha;
      case "source":
        return this.#source;
      case "rewrite":
        return withoutTailCalls(first);
      case "refuse":
        this.failure = { error: first };
        return null;
      case "fail":
        this.failure = this.#failureOf(untilNul(first), second);
        return null;
      case "kill":
        throw new RedisError(KILLED);
      case "seed":
        return randomInt(2 ** 32);
      case "format":
        return formatInteger(first, decodeDouble(second));
      case "parse":
        return String(parseUnsigned(first, Math.trunc(Number(second))));
      case "pack":
        return packInteger(decodeDouble(third), Number(second), first === ">");
      case "unpack":
        return String(unpackInteger(third, second === second.toLowerCase(), first === ">"));
      default:
        throw new Error(`the prelude has asked for ${question}`);
    }
  }

  /** The error of a command keeps its meaning for EXEC, which aborts unless Redis has it, too. */
  #failureOf(text: string, line: string): Failure {
    const position = line === "" ? "" : `, on @user_script:${line}`;
    return { error: `${text} script: ${this.#sha}${position}.`, isFromScript: text !== this.#lastCommandError };
  }
}
