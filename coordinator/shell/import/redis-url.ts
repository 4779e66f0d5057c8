// Parses the URL of a Redis that `import` reads: redis[s]://[[user]:password@]host[:port][/database]
//
// The URL may contain a password, even in a place where it does not belong. So no error quotes it.

import { UsageError } from "../failure.ts";

export interface RedisUrl {
  /** The URL without user and password, for messages. */
  readonly name: string;
  /** IPv6 without brackets. */
  readonly host: string;
  readonly port: number;
  readonly isTls: boolean;
  /** Binary strings: each character is one byte. Empty if the URL has none. */
  readonly user: string;
  readonly password: string;
  /** Undefined: all databases. */
  readonly database: number | undefined;
}

const DEFAULT_PORT = 6379;
const FORM = "write redis://user:password@host:6379/0, and percent-encode / ? # in the password";

export function isUrl(word: string): boolean {
  return /^[a-z][a-z\d+-]+:\/\//i.test(word);
}

/** @throws UsageError */
export function parseRedisUrl(text: string): RedisUrl {
  if (!/^(?:redis|valkey)s?:/i.test(text))
    throw new UsageError("import only takes URLs that begin with redis:// or rediss://");
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || url.hostname === "" || url.port === "0" || !/^(?:\/\d{0,9})?$/.test(url.pathname))
    throw new UsageError("the URL is not valid", { hint: FORM });
  if (/[?#]/.test(text)) throw new UsageError("the URL cannot have a query or a fragment", { hint: FORM });
  const port = url.port === "" ? DEFAULT_PORT : Number(url.port);
  const database = url.pathname.length > 1 ? Number(url.pathname.slice(1)) : undefined;
  return {
    name: `${url.protocol}//${url.hostname}:${port}${database === undefined ? "" : `/${database}`}`,
    host: url.hostname.replace(/^\[(.*)\]$/, "$1"),
    port,
    isTls: /^(?:rediss|valkeys):$/.test(url.protocol),
    user: percentDecoded(url.username),
    password: percentDecoded(url.password),
    database,
  };
}

/** `URL` has already percent-encoded all bytes above 127. */
function percentDecoded(text: string): string {
  return text.replace(/%([\da-f]{2})/gi, (_all, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
}
