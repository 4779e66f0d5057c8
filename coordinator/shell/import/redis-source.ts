// What `import` needs from a Redis. shell/redis/source.ts implements it.

import type { WireValue } from "../../../shared/model/record.ts";
import type { RedisUrl } from "./redis-url.ts";

export interface RedisSourceOptions {
  readonly url: RedisUrl;
  /** The contents of the password file, and of the PEM files. */
  readonly password: Uint8Array | undefined;
  readonly ca: Uint8Array | undefined;
  readonly cert: Uint8Array | undefined;
  readonly key: Uint8Array | undefined;
  /** The cluster's limit. */
  readonly valueBytesMax: number;
  /** Throws to stop the reading. */
  readonly checkCancelled: () => void;
}

/** A key and its value, as the Redis port stores them. */
export interface CopiedKey {
  readonly key: string;
  /** Its database and name in Redis. */
  readonly database: number;
  readonly name: string;
  readonly value: WireValue;
  /** 0 for a string. */
  readonly members: number;
  /** The expiry as of now, so that a write that is retried does not extend it. */
  readonly lifetime: () => { readonly ttlMs?: number; readonly expiresAt?: number };
}

/** A key that the cluster cannot store. */
export interface UnsupportedKey {
  readonly database: number;
  /** Its name in Redis, or the beginning of a name that is too long. */
  readonly key: WireValue;
  readonly reason: string;
}

export type KeyVisitor = (found: CopiedKey | UnsupportedKey) => void | Promise<void>;

export interface RedisSource {
  /** Reasons why this server may not have all the data. */
  readonly warnings: readonly string[];
  /**
   * Reads all keys, and visits many concurrently. The visits have ended when it returns or throws.
   * @throws KvError, or the first error of `visit`
   */
  forEachKey(visit: KeyVisitor): Promise<void>;
  close(): void;
}
