// The client prefixes under which the console lists job queues.
//
// A client with the prefix `shop:` writes nothing outside of it, so its queues are listed under
// `shop:bullmq~`, and only a scan of all keys could find that. The key browser reads keys anyway,
// and reports them here, along with each prefix that the user searches for. The browser stores the
// prefixes that have queues, so a large cluster needs that search only once. It keeps one list for
// each application, and one for operators.
import { isOperator, viewer } from "./viewer.js";

/** Not `bull:bullmq~job/a:b`, which belongs to a queue with the name `bullmq`. */
const LISTING_KEY = /^(.+?)bullmq~[^~/:]*:[^~]+$/s;
const STORAGE_KEY = isOperator ? "queue-prefixes" : `queue-prefixes:${viewer.app}`;

const prefixes = new Set(stored().filter(isBelowOwn));
/** New ones, until `takePrefixes` takes them. */
const reported = new Set();

/** Returns undefined unless the key lists a queue of a client with a prefix. */
export function clientPrefixOf(key) {
  return key.includes("bullmq~") ? LISTING_KEY.exec(key)?.[1] : undefined;
}

export function reportKey(key) {
  reportPrefix(clientPrefixOf(key) ?? "");
}

export function reportPrefix(prefix) {
  if (isBelowOwn(prefix) && !prefixes.has(prefix)) reported.add(prefix);
}

export function hasReportedPrefixes() {
  return reported.size > 0;
}

/**
 * All prefixes that may have queues, sorted. The first one is that of all keys that the token
 * opens.
 */
export function takePrefixes() {
  for (const prefix of reported) prefixes.add(prefix);
  reported.clear();
  return [viewer.prefix, ...[...prefixes].sort((a, b) => (a < b ? -1 : 1))];
}

/** For a prefix without queues. */
export function dropPrefix(prefix) {
  prefixes.delete(prefix);
}

/** @param shown The prefixes that the next page load begins with */
export function storePrefixes(shown) {
  try {
    localStorage.setItem(STORAGE_KEY, JSON.stringify([...new Set(shown)].filter(isBelowOwn)));
  } catch {
    // the browser does not allow storage
  }
}

function isBelowOwn(prefix) {
  return prefix !== viewer.prefix && prefix.startsWith(viewer.prefix);
}

function stored() {
  try {
    return JSON.parse(localStorage.getItem(STORAGE_KEY) ?? "[]").map(String);
  } catch {
    return [];
  }
}
