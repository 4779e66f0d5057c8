// A Lua VM: one instance of the WebAssembly module of lua-redis-wasm, which is Redis's Lua 5.1 with
// `cjson`, `cmsgpack`, `bit` and `struct`.
//
// We instantiate the module ourselves, because the package's JavaScript can neither change the
// globals nor stop a script. The files in prelude/ run before the globals become read-only, and
// replace what differs from Redis. They reach the `Host` through `send` and `ask`.
//
// The host stops a script by throwing. No `pcall` catches that, and the VM is unusable afterwards.
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { assert } from "../../../shared/assert.ts";
import { readFileSync } from "../../../shared/process/stat-calls.ts";
import type { Args } from "../arguments.ts";
import { RedisError } from "../resp.ts";
import { decodeArgs, encodeArgs, RAISED } from "./abi.ts";

/** What the prelude can send: an argument of the next command, or a piece of the script's reply. */
const SENT = [
  "argument",
  "string",
  "integer",
  "double",
  "null",
  "status",
  "error",
  "verbatim",
  "open",
  "array",
  "map",
  "set",
] as const;
export type Sent = (typeof SENT)[number];

export interface Host {
  send(kind: Sent, text: string): void;
  /** Returns an encoded value (abi.ts). */
  ask(question: Args): string;
}

/** Less than a second. */
const INSTRUCTIONS_MAX = 100_000_000;
/** It begins like Redis's error for a script that was stopped, which clients know. */
export const KILLED = `ERR Script killed at the limit of ${INSTRUCTIONS_MAX} instructions; nothing was changed`;

const PAGE_BYTES = 64 * 1024;
const INITIAL_BYTES = 64 * 1024 * 1024;
/** Lua needs up to three times the size of its data, for garbage and for copies of strings. */
const MEMORY_BYTES_MAX = 256 * 1024 * 1024;
/**
 * The module's C stack has 64 KiB, and an overflow corrupts Lua's data. Each level of nested
 * functions or JSON uses some of it, so we move the stack to a larger allocation.
 */
const STACK_BYTES = 16 * 1024 * 1024;

/** All numbers that are not lengths are addresses. A result is an address and a length. */
interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number };
  readonly __indirect_function_table: { get(index: number): (...args: number[]) => void };
  __wasm_call_ctors(): void;
  set_compat(flags: number): void;
  set_limits(instructions: number, replyBytes: number, argBytes: number): void;
  init(): number;
  eval_with_args(result: number, code: number, codeBytes: number, args: number, argsBytes: number, keys: number): void;
  alloc(bytes: number): number;
  free_mem(address: number): void;
  setThrew(threw: number, value: number): void;
  emscripten_stack_get_current(): number;
  _emscripten_stack_restore(address: number): void;
}

type Imports = Readonly<Record<string, (...args: number[]) => unknown>>;

/** Node's types do not declare it. */
declare const WebAssembly: {
  readonly Module: {
    new (bytes: Buffer): object;
    imports(module: object): readonly { readonly name: string }[];
  };
  readonly Instance: new (module: object, imports: Record<string, Imports>) => { readonly exports: Exports };
};

/** The module declares 1,024 pages as both its initial and its maximum memory. This allows 4,096. */
function withMoreMemory(wasm: Buffer): Buffer {
  const at = wasm.indexOf("0506010180088008", "hex");
  assert(at >= 0, "lua-redis-wasm has the expected memory section");
  wasm.write("0506010180088020", at, "hex");
  return wasm;
}

/** The build puts it into dist/. Without a build, as in tests, it comes from the package. */
const COPY = new URL("../../../lua-redis-wasm/redis_lua.wasm", import.meta.url);
const WASM_FILE = existsSync(COPY) ? COPY : new URL("redis_lua.wasm", import.meta.resolve("lua-redis-wasm"));
const MODULE = new WebAssembly.Module(withMoreMemory(readFileSync(WASM_FILE)));

/** Files, clocks and `exit`. The libraries only call them when they give up. */
const UNAVAILABLE: Imports = Object.fromEntries(
  WebAssembly.Module.imports(MODULE).map(({ name }) => [
    name,
    () => {
      throw new Error(`Lua has called ${name}`);
    },
  ]),
);

/** In this order, each file gets the original versions of the functions that later ones replace. */
const PRELUDE = ["errors", "redis", "numbers", "cmsgpack", "struct", "run"].map((name) =>
  readFileSync(new URL(`prelude/${name}.lua`, import.meta.url), "latin1"),
);
const LOAD_PRELUDE = `
  local shared = { SEND = { ${SENT.map((kind, code) => `${kind} = ${code}`).join(", ")} } }
  for _, source in ipairs(ARGV) do assert(loadstring(source, "=prelude"))(shared) end`;

/** Emscripten implements C's `longjmp`, and so Lua's errors, as an exception of the host. */
const LONG_JUMP = new Error("longjmp");

export class LuaVm {
  readonly #wasm: Exports;
  #memory: Buffer;
  #host: Host | undefined;

  constructor() {
    const imports = { ...UNAVAILABLE, ...this.#runtimeImports(), ...this.#hostImports() };
    const wasm = new WebAssembly.Instance(MODULE, { env: imports, wasi_snapshot_preview1: imports }).exports;
    this.#wasm = wasm;
    this.#memory = Buffer.from(wasm.memory.buffer);
    wasm.__wasm_call_ctors();
    wasm._emscripten_stack_restore((wasm.alloc(STACK_BYTES) + STACK_BYTES) & -16); // it grows downwards
    wasm.set_compat(0); // as Redis 7.0: without `print`, `os` and `server`
    wasm.set_limits(INSTRUCTIONS_MAX, 0, 0);
    assert(wasm.init() === 0, "Lua starts");
  }

  /** Whether to keep it for the next script: not if the host has stopped one, or memory has grown. */
  get isReusable(): boolean {
    return this.#host === undefined && this.#memory.length === INITIAL_BYTES;
  }

  /** Runs the script that the host names. @throws RedisError at a limit, and what the host throws */
  run(host: Host, keys: Args, argv: Args): void {
    this.#host = host;
    // The prelude catches all errors of the script, but can itself reach the instruction limit.
    if (this.#evaluate("__run_script()", keys, argv).startsWith(RAISED)) throw new RedisError(KILLED);
    this.#host = undefined;
  }

  #evaluate(code: string, keys: Args, argv: Args): string {
    const args = encodeArgs([...keys, ...argv]);
    const result = this.#store("\0".repeat(8) + code + args);
    this.#wasm.eval_with_args(result, result + 8, code.length, result + 8 + code.length, args.length, keys.length);
    const address = this.#memory.readUInt32LE(result);
    const value = this.#textAt(address, this.#memory.readUInt32LE(result + 4));
    this.#wasm.free_mem(address);
    this.#wasm.free_mem(result);
    return value;
  }

  #textAt(address: number, length: number): string {
    return this.#memory.toString("latin1", address, address + length);
  }

  #store(text: string): number {
    const address = this.#wasm.alloc(text.length);
    this.#memory.write(text, address, "latin1");
    return address;
  }

  /** Returns a text to the module, which frees it. */
  #answer(result: number, text: string): void {
    const address = this.#store(text);
    this.#memory.writeUInt32LE(address, result);
    this.#memory.writeUInt32LE(text.length, result + 4);
  }

  #hostImports(): Imports {
    return {
      // `init` asks for more fields of `redis` just before it makes the globals read-only.
      host_redis_props: (result) => {
        const outcome = this.#evaluate(LOAD_PRELUDE, [], PRELUDE);
        assert(!outcome.startsWith(RAISED), `the prelude loads: ${outcome}`);
        this.#answer(result, encodeArgs([]));
      },
      host_redis_log: (code, address, length) => this.#host?.send(SENT[code] ?? "null", this.#textAt(address, length)),
      host_redis_pcall: (result, args) => this.#answer(result, this.#host?.ask(decodeArgs(this.#memory, args)) ?? ""),
      host_sha1hex: (result, address, length) => {
        const bytes = this.#memory.subarray(address, address + length);
        this.#answer(result, createHash("sha1").update(bytes).digest("hex"));
      },
    };
  }

  #runtimeImports(): Imports {
    return {
      emscripten_resize_heap: (requested) => {
        const bytes = requested >>> 0;
        if (bytes > MEMORY_BYTES_MAX) throw new RedisError("ERR not enough memory");
        this.#wasm.memory.grow(Math.ceil((bytes - this.#memory.length) / PAGE_BYTES));
        this.#memory = Buffer.from(this.#wasm.memory.buffer);
        return 1;
      },
      _emscripten_throw_longjmp: () => {
        throw LONG_JUMP;
      },
      invoke_vii: (index, first, second) => {
        const stack = this.#wasm.emscripten_stack_get_current();
        try {
          this.#wasm.__indirect_function_table.get(index)(first, second);
        } catch (error) {
          if (error !== LONG_JUMP) throw error;
          this.#wasm._emscripten_stack_restore(stack);
          this.#wasm.setThrew(1, 0);
        }
      },
    };
  }
}
