// A pub/sub subscriber that records what it is told, in order.
import type { Subscriber } from "../../coordinator/redis/pubsub/channels.ts";

export class RecordingSubscriber implements Subscriber {
  /** `channel=message`, `pattern:channel=message` or `lost`. */
  readonly events: string[] = [];

  message(channel: string, message: string, pattern: string | undefined): void {
    this.events.push(`${pattern === undefined ? "" : `${pattern}:`}${channel}=${message}`);
  }

  lost(): void {
    this.events.push("lost");
  }
}
