// The socket through which other processes reach a shared store. On Windows it is a named pipe.
//
// Any user can open a pipe, or create one of that name. So both sides first prove that they can
// read the directory's files: each sends one half of a secret, which every holder writes anew.
//
//   guest    {"to":"leader","proof":"…"}
//   holder   {"cluster":"…","pid":4711,"proof":"…"}      once the store is open
//
// After that, the connection carries the usual lines of the leader or the node.

import { randomBytes, timingSafeEqual } from "node:crypto";
import { chmodSync, existsSync, writeFileSync } from "node:fs";
import type { Socket } from "node:net";
import path from "node:path";
import { type Fields, fieldsIn } from "../json.ts";
import { SECRET_FILE, SHARED_SOCKET } from "../process/data-directory.ts";
import { connectAt, type Held, serveAt } from "../process/unix-sockets.ts";
import { IS_WINDOWS } from "../process/windows.ts";
import { createForOwner } from "../process/ownership.ts";
import { readFileSync, rmSync } from "../process/stat-calls.ts";

const PROOF_CHARS = 32;
const LINE_CHARS_MAX = 1_024;

/**
 * `tether`: no lines follow. Each guest process keeps one, to learn when the holder leaves.
 * `notice`: the same for a client that cannot take over.
 */
export type Destination = "leader" | "node" | "tether" | "notice";

export interface Greeting {
  readonly cluster: string;
  readonly pid: number;
}

/** A connection whose guest has given its proof, and waits for `greet`. */
export interface Visitor {
  readonly socket: Socket;
  readonly to: unknown;
  greet(cluster: string): void;
}

/**
 * Only for the process that has locked the store's directory.
 * @param accepted Gets every socket, at once.
 * @throws an error of the system
 */
export async function listenForGuests(
  store: string,
  accepted: (socket: Socket) => void,
  proven: (visitor: Visitor) => void,
): Promise<Held> {
  const secret = randomBytes(PROOF_CHARS).toString("hex");
  const [guestProof, proof] = halvesOf(secret);
  const secretFile = path.join(store, SECRET_FILE);
  writeFileSync(secretFile, secret, { mode: 0o600, flag: createForOwner(secretFile) ? "r+" : "wx" });
  const check = async (socket: Socket): Promise<void> => {
    const line = await firstLine(socket);
    if (!isSame(line?.["proof"], guestProof)) return void socket.destroy();
    const greet = (cluster: string): void =>
      void socket.write(`${JSON.stringify({ cluster, pid: process.pid, proof })}\n`);
    proven({ socket, to: line?.["to"], greet });
  };
  const file = path.join(store, SHARED_SOCKET);
  const server = await serveAt(file, (socket) => {
    accepted(socket.unref().on("error", () => {})); // "close" follows
    void check(socket); // never rejects
  });
  if (!server) throw new Error(`another program listens on ${file}`);
  try {
    if (!IS_WINDOWS) chmodSync(file, 0o600);
    return server;
  } catch (error) {
    server.close();
    throw error;
  }
}

/** False if a file that guests need is missing. */
export function hasSocket(store: string): boolean {
  return existsSync(path.join(store, SECRET_FILE)) && (IS_WINDOWS || existsSync(path.join(store, SHARED_SOCKET)));
}

/** Removes what an earlier holder has left. Only for the process that has locked the directory. */
export function removeSocket(store: string): void {
  for (const name of [SHARED_SOCKET, SECRET_FILE]) rmSync(path.join(store, name), { force: true });
}

/**
 * Connects to the holder, and waits for its greeting. The socket does not keep the process alive.
 * @param signal Ends the wait, but not a connection that was returned.
 * @returns undefined if no process listens, it has left, or the signal is aborted
 * @throws an error of the system, such as EACCES for another user's store
 */
export async function connectToHolder(
  store: string,
  to: Destination,
  signal: AbortSignal,
): Promise<(Greeting & { readonly socket: Socket }) | undefined> {
  const socket = await connectAt(path.join(store, SHARED_SOCKET));
  if (!socket) return undefined;
  const giveUp = (): undefined => void socket.destroy();
  signal.addEventListener("abort", giveUp);
  try {
    const secret = signal.aborted ? undefined : readSecret(store);
    if (secret === undefined) return giveUp();
    const [proof, holderProof] = halvesOf(secret);
    socket.write(`${JSON.stringify({ to, proof })}\n`);
    const line = await firstLine(socket);
    if (!isSame(line?.["proof"], holderProof)) return giveUp();
    return { socket, cluster: String(line?.["cluster"]), pid: Number(line?.["pid"]) };
  } catch (error) {
    giveUp();
    throw error;
  } finally {
    signal.removeEventListener("abort", giveUp);
  }
}

/** Undefined between two holders. */
function readSecret(store: string): string | undefined {
  try {
    const secret = readFileSync(path.join(store, SECRET_FILE), "utf8");
    return secret.length === 2 * PROOF_CHARS ? secret : undefined;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

function halvesOf(secret: string): readonly [guest: string, holder: string] {
  return [secret.slice(0, PROOF_CHARS), secret.slice(PROOF_CHARS)];
}

function isSame(given: unknown, expected: string): boolean {
  if (typeof given !== "string" || Buffer.byteLength(given) !== expected.length) return false;
  return timingSafeEqual(Buffer.from(given), Buffer.from(expected));
}

/** Undefined if it is too long or no JSON, or the socket ends. Neither side sends more unasked. */
function firstLine(socket: Socket): Promise<Fields | undefined> {
  return new Promise((resolve) => {
    let text = "";
    const settle = (): void => {
      socket.off("data", received).off("end", settle).off("close", settle);
      resolve(text.endsWith("\n") ? fieldsIn(text) : undefined);
    };
    const received = (chunk: Buffer): void => {
      text += chunk.toString();
      if (text.endsWith("\n") || text.length > LINE_CHARS_MAX) settle();
    };
    socket.on("data", received).on("end", settle).on("close", settle);
  });
}
