// The tokens of applications in a simulated cluster, whose ports have no guard
// (shared/net/auth.ts).
import { APP_TOKEN_START, resemblesAppToken } from "../../../shared/model/applications.ts";
import { appIdentity } from "../../../shared/net/auth.ts";
import type { Presented } from "../../../shared/protocol/callers.ts";
import type { Connection, Message } from "./network.ts";
import { type Random, uuid } from "./random.ts";

/** A broken connection loses what is in transit, so a refused one is closed this much later. */
export const CLOSE_MS = 100;

export function seededToken(random: Random): { readonly token: string; readonly hash: string } {
  const token = `${APP_TOKEN_START}${uuid(random).replaceAll("-", "")}00000000`;
  return { token, hash: appIdentity(token).hash };
}

/** What the guard does: reports an application's token, and returns the line without it. */
export function guarded(
  { id: client, client: { process } }: Connection,
  line: Message,
  identified: (event: Presented & { readonly type: "identified"; readonly client: number }) => void,
): Message {
  if (!resemblesAppToken(line["token"])) return line;
  const { token, ...rest } = line;
  identified({ type: "identified", client, peer: process.name, identity: appIdentity(token as string) });
  return rest;
}
