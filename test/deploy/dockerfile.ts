// Executes a simple Dockerfile without a container engine. It needs root.
//
// A folder stands for the image's file system, and this machine's Node.js and npm for the base
// image. Absolute paths are moved into that folder, and the user `node` becomes a bare id.
import { type ChildProcess, execFile } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { programEnv } from "../support/processes/node-process.ts";

export const NODE_USER = 1_000_650_001;

/** Rejects if the command fails. */
export type Execution = Promise<{ readonly stdout: string }> & { readonly child: ChildProcess };

export class Image {
  readonly #root: string;
  readonly #env = programEnv();
  #directory = "/";
  #user = 0;
  #command = "false";

  constructor(root: string) {
    this.#root = root;
  }

  /** @param ignored The lines of .dockerignore. */
  async build(dockerfile: string, context: string, ignored: readonly string[]): Promise<void> {
    const filter = (file: string): boolean => !ignored.includes(path.relative(context, file));
    for (const line of dockerfile.trim().split("\n")) {
      const [, instruction, rest = ""] = /^(\w+) (.*)$/.exec(line) ?? [];
      if (line.startsWith("FROM node:")) continue;
      if (line === "COPY . .") fs.cpSync(context, this.moved(this.#directory), { recursive: true, filter });
      else if (line === "USER node") this.#user = NODE_USER;
      else if (instruction === "WORKDIR") this.#directory = rest;
      else if (instruction === "RUN") await this.run(rest.replace(/(?<=chown (?:-R )?)node\b/, String(NODE_USER)));
      else if (instruction === "ENV") Object.assign(this.#env, Object.fromEntries([this.moved(rest).split("=")]));
      else if (instruction === "CMD") this.#command = (JSON.parse(rest) as string[]).join(" ");
      else throw new Error(`this line of the Dockerfile is not supported: ${line}`);
    }
  }

  /** @param script Default: that of CMD. */
  run(script = `exec ${this.#command}`): Execution {
    const options = { cwd: this.moved(this.#directory), env: this.#env, uid: this.#user, gid: this.#user };
    return promisify(execFile)("sh", ["-ec", this.moved(script)], options);
  }

  /** Moves each absolute path of a text into the image. */
  moved(text: string): string {
    return text.replaceAll(/(?<=^|[\s=])\//g, `${this.#root}/`);
  }
}
