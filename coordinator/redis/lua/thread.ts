// Supervises the worker thread that runs Lua scripts (worker.ts). It starts with the first script,
// and serves all clients of this process. A script that exceeds the time or memory limit dies with
// the thread, and the queued scripts run in a new one.
import { Worker } from "node:worker_threads";
import type { ScriptAnswer, ScriptRequest } from "./worker.ts";
import { RedisError } from "../resp.ts";

/** A backstop: most runaway scripts reach the instruction limit first. */
const SCRIPT_MS_MAX = 5_000;

interface Pending {
  readonly request: ScriptRequest;
  readonly resolve: (answer: ScriptAnswer) => void;
  readonly reject: (error: unknown) => void;
}

/** Tests run the TypeScript files, but a thread needs the built one. */
const WORKER = import.meta.url.endsWith(".ts") ? "../../../dist/coordinator/redis/lua/worker.js" : "./worker.js";

export class LuaThread {
  readonly #scriptMsMax: number;
  #worker: Worker | undefined;
  /** Set by the worker's first message. */
  #isReady = false;
  /** In the order in which they run. */
  #pending: Pending[] = [];
  #timer: NodeJS.Timeout | undefined;

  constructor(scriptMsMax = SCRIPT_MS_MAX) {
    this.#scriptMsMax = scriptMsMax;
  }

  /** @throws RedisError if one of the scripts does not end */
  run(request: ScriptRequest): Promise<ScriptAnswer> {
    return new Promise((resolve, reject) => {
      const worker = (this.#worker ??= this.#start());
      worker.postMessage(request);
      if (this.#pending.push({ request, resolve, reject }) === 1) this.#resetTimeout(worker);
    });
  }

  #start(): Worker {
    const worker = new Worker(new URL(WORKER, import.meta.url), { stderr: true, stdout: true });
    let problem = "Script killed by user with SCRIPT KILL.";
    worker.on("message", (answer: ScriptAnswer | "ready") => {
      if (answer === "ready") this.#isReady = true;
      else this.#pending.shift()?.resolve(answer);
      this.#resetTimeout(worker);
    });
    worker.on("error", ({ message }) => (problem = message.includes("OOM") ? "not enough memory" : message));
    worker.on("exit", () => this.#exited(`ERR ${problem}`));
    return worker;
  }

  /** Restarts the timeout for the next request. An idle worker does not keep the process alive. */
  #resetTimeout(worker: Worker): void {
    clearTimeout(this.#timer);
    if (this.#pending.length === 0) return worker.unref();
    worker.ref();
    if (this.#isReady) this.#timer = setTimeout(() => void worker.terminate(), this.#scriptMsMax);
  }

  /** Fails the request that was running, and resubmits the others. */
  #exited(problem: string): void {
    const [first, ...others] = this.#pending;
    clearTimeout(this.#timer);
    this.#worker = undefined;
    this.#isReady = false;
    this.#pending = [];
    first?.reject(new RedisError(problem));
    for (const { request, resolve, reject } of others) this.run(request).then(resolve, reject);
  }
}

export const LUA = new LuaThread();
