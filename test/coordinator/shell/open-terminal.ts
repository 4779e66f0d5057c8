// An interactive shell on streams, for tests that type into it.
import { PassThrough } from "node:stream";
import { expect } from "vitest";
import type { ShellOptions } from "../../../coordinator/shell/io/options.ts";
import { runShell } from "../../../coordinator/shell/io/shell.ts";
import { soon } from "../../support/polling.ts";
import type { FakeCluster } from "./fake-cluster.ts";
import { TextSink } from "./run-shell.ts";

export const CTRL_C = "\u0003";
export const CTRL_D = "\u0004";

interface Terminal {
  readonly type: (keys: string) => void;
  /** Waits until the output since the last call matches. */
  readonly shows: (text: string | RegExp) => Promise<void>;
  readonly screen: () => string;
  readonly status: Promise<number>;
}

/** Starts an interactive shell. The test types, and sees the output without escape sequences. */
export function openTerminal(cluster: FakeCluster, options: Partial<ShellOptions> = {}): Terminal {
  const input = new PassThrough();
  const output = new TextSink();
  const status = runShell({
    connect: (address) => Promise.resolve(cluster.session(address)),
    input,
    output,
    errorOutput: output,
    isTerminal: true,
    color: false,
    ...options,
  });
  let seen = 0;
  const screen = (): string => plain(output.text);
  return {
    type: (keys) => void input.write(keys),
    shows: async (text) => {
      await soon(() => expect(screen().slice(seen)).toMatch(text));
      seen = screen().length;
    },
    screen,
    status,
  };
}

function plain(text: string): string {
  return text.replace(/\p{Cc}\[[0-9;?]*[A-Za-z]/gu, "").replaceAll("\r", "");
}
