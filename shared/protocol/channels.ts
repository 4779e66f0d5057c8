// Pub/sub on the wire, between Redis ports and the leader. operations.ts lists the requests.
//
// Names of channels and patterns are binary strings, with one character for each byte. A message is
// base64, which the leader forwards without decoding.
import { KvError } from "../errors.ts";
import { CHANNEL_BYTES_MAX } from "../limits.ts";

export type WireMessage = readonly [channel: string, base64: string];

/** @throws KvError TOO_LARGE */
export function checkName(name: string): void {
  if (name.length <= CHANNEL_BYTES_MAX) return;
  const text = `the channel or pattern has ${name.length} bytes, the limit is ${CHANNEL_BYTES_MAX}: use a shorter name`;
  throw new KvError("TOO_LARGE", text);
}

/** @param bytesMax The cluster's limit for values. @throws KvError TOO_LARGE */
export function checkMessageBytes(bytes: number, bytesMax: number): void {
  if (bytes <= bytesMax) return;
  const advice = "split it, or start the cluster with a larger --max-value (at most 4 MiB)";
  throw new KvError("TOO_LARGE", `the message has ${bytes} bytes, the limit is ${bytesMax}: ${advice}`);
}
