// The syntax of an address, for command lines, the protocol and sockets alike.

export interface Address {
  /** A name or an IP address. IPv6 without brackets. */
  readonly host: string;
  /** 1 to 65535. */
  readonly port: number;
}

const HOST_CHARS_MAX = 253;
const PORT_MAX = 65_535;

/** Parses `db1:7401`, `7401` (on this machine) or `[::1]:7401`. @throws Error */
export function parseAddress(text: string): Address {
  const match = /^(?:(?:\[([\da-fA-F:.]+(?:%[\w.-]+)?)\]|([\w.-]+)):)?(\d{1,5})$/.exec(text.trim());
  const host = match?.[1] ?? match?.[2] ?? "127.0.0.1";
  const port = Number(match?.[3]);
  if (match === null || host.length > HOST_CHARS_MAX) throw badAddress(text, "is not an address");
  if (port < 1 || port > PORT_MAX) throw badAddress(text, `needs a port from 1 to ${PORT_MAX}`);
  return { host, port };
}

export function formatAddress(address: Address): string {
  return address.host.includes(":") ? `[${address.host}]:${address.port}` : `${address.host}:${address.port}`;
}

/** Whether `parseAddress` takes the text, and it has a host and no white space. */
export function isFullAddress(text: string): boolean {
  try {
    parseAddress(text);
    return text.includes(":") && text === text.trim();
  } catch {
    return false;
  }
}

function badAddress(text: string, problem: string): Error {
  const shown = JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}…` : text);
  return new Error(`${shown} ${problem}; use host:port, port or [ipv6]:port, such as 127.0.0.1:7401`);
}
