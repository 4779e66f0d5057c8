// The parts of an embedded store have addresses that only lead somewhere inside its process
// (net/inside.ts). The protocol carries them, but people are not shown them.

/** It is never looked up. */
export const EMBEDDED_HOST = "embedded.invalid";
const ADDRESSES = /\bembedded\.invalid:\d+/g;

/** If it is the leader's address, the cluster is an embedded store. */
export function isEmbeddedAddress(address: string | undefined): boolean {
  return address?.startsWith(`${EMBEDDED_HOST}:`) === true;
}

/** @param text An address, or a sentence with addresses. */
export function shownAddresses(text: string): string {
  return text.replaceAll(ADDRESSES, "in-process");
}
