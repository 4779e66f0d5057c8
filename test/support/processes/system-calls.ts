// Reads the output of strace: which files and sockets a process has read, written and synced, and
// in which order.

/** The strace command in front of another command. @param file Where to write the trace */
export function straceInto(file: string): string[] {
  const calls = "openat,read,recvfrom,recvmsg,write,writev,pwrite64,pwritev,pwritev2,sendto,sendmsg,fdatasync,fsync";
  // With -D the command is our child, and gets our signals.
  return ["strace", "-D", "-f", "-yy", "-s", "1000000", "-e", `trace=${calls}`, "-o", file];
}

export interface SystemCall {
  readonly name: string;
  /** The file or socket, as `-yy` prints it. For `openat` the file that was opened. */
  readonly on: string;
  /** Stays the same if the file is renamed. */
  readonly descriptor: number;
  /** The whole call without its data. */
  readonly text: string;
  /** The data that was read or written. Bytes that are not ASCII stay escaped. */
  readonly data: string;
  /** Line numbers in the trace. */
  readonly beganAt: number;
  readonly endedAt: number;
}

/**
 * The calls that succeeded, in the order in which they ended. If calls of several threads overlap,
 * strace prints each in two parts, which are joined here.
 */
export function parseTrace(trace: string): SystemCall[] {
  const calls: SystemCall[] = [];
  const open = new Map<string, { readonly text: string; readonly beganAt: number }>();
  trace.split("\n").forEach((line, at) => {
    const [, thread = "", text = ""] = /^(\d+)\s+(.*)$/.exec(line) ?? [];
    const cut = text.indexOf(" <unfinished ...>");
    if (cut >= 0) return void open.set(thread, { text: text.slice(0, cut), beganAt: at });
    const resumed = /^<\.\.\. \w+ resumed>/.exec(text);
    const begun = resumed ? open.get(thread) : undefined;
    if (resumed) open.delete(thread);
    if (resumed && !begun) return;
    const whole = begun ? begun.text + text.slice(resumed?.[0].length) : text;
    const call = parseCall(whole, { beganAt: begun?.beganAt ?? at, endedAt: at });
    if (call) calls.push(call);
  });
  return calls;
}

const QUOTED = /"((?:[^"\\]|\\.)*)"/g;

function parseCall(text: string, times: Pick<SystemCall, "beganAt" | "endedAt">): SystemCall | undefined {
  const strings = [...text.matchAll(QUOTED)].map(([, quoted = ""]) => quoted);
  const bare = text.replaceAll(QUOTED, '""');
  const [, name = "", given = "", subject = ""] = /^(\w+)\((?:(\d+)<(.*?)>[,)])?/.exec(bare) ?? [];
  const [, result, opened = ""] = /\)\s+=\s+(-?\d+)(?:<(.*)>)?/.exec(bare) ?? [];
  if (name === "" || result === undefined || Number(result) < 0) return undefined;
  const [on, descriptor] = name === "openat" ? [opened, result] : [subject, given];
  const data = strings.join("").replaceAll('\\"', '"').replaceAll("\\n", "\n").replaceAll("\\\\", "\\");
  return { name, on, descriptor: Number(descriptor), text: bare, data, ...times };
}
