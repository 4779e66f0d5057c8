// The job queues of the BullMQ adapter, counted from their keys (see
// shared/adapters/bullmq/store/schema.ts). Each queue has a key such as `bullmq~bull:mail`.
// All of its keys begin with its client's prefix, if there is one (see queue-prefixes.js).
//
// The page reads the head of each list, and lets the cluster count a longer one. Only the first
// queues are read, and only while the card is visible. Numbers that could not be refreshed
// disappear.
import { call, wordsOf } from "./api.js";
import { byId, clock, count, duration, el, keyText, plural, setText } from "./format.js";
import { clientPrefixOf, dropPrefix, hasReportedPrefixes, storePrefixes, takePrefixes } from "./queue-prefixes.js";

const INDEX = "bullmq~";
const QUEUES_MAX = 20;
const PAGE_KEYS = 1_000;
/** As in limits.ts. The user may search for a prefix of this length. */
const KEY_BYTES_MAX = 1_024;
/** After this time, a round of reads begins no further queue. */
const ROUND_MS = 10_000;
/** The pause after a round is this many times as long as the round. */
const REST = 10;
const PAUSE_MS_MIN = 5_000;
const POLL_MS = 250;
/** As in model.ts. */
const ORDER_MAX = 9e15;
const COLUMNS = ["Waiting", "Next waited", "Running", "Delayed", "Failed", "Workers"];

const card = byId("queues-card");
const link = byId("queues-link");
let isOnScreen = false;
let isReading = false;
let hasNumbers = false;
/** When the next round may begin. */
let nextAt = 0;
/** The latest state of the cluster, and when it came. */
let cluster;
/** The queues that are shown, as `{ prefix: "shop:", key: "bull:mail" }`, and if there are more. */
let queues = [];
let isPart = false;
/** The number of keys in the cluster when the queues were listed. */
let listedWith;

export function startQueues() {
  new IntersectionObserver((entries) => (isOnScreen = entries[entries.length - 1].isIntersecting)).observe(card);
  setInterval(() => void poll(), POLL_MS);
}

export function stopQueues() {
  cluster = undefined;
}

export function knowQueues({ at, keys, sortsKeys }) {
  cluster = { at, keys, sortsKeys, receivedAt: performance.now() };
}

/** Reads if it is time to. Never rejects. */
async function poll() {
  const begin = performance.now();
  if (hasNumbers && begin > nextAt + ROUND_MS) show("Reading…");
  const hasNewPrefix = hasReportedPrefixes();
  if (isReading || (begin < nextAt && !hasNewPrefix) || document.hidden || cluster?.sortsKeys !== true) return;
  // A first queue adds keys. So without a card, the page leaves an idle cluster alone.
  if (card.hidden ? cluster.keys === listedWith && !hasNewPrefix : !isOnScreen) return;
  isReading = true;
  try {
    await listQueues();
    if (card.hidden && queues.length > 0) {
      nextAt = 0; // they are counted as soon as the card is on screen
      return show("Reading…");
    }
    await countQueues(begin + ROUND_MS);
  } catch (error) {
    show(`Not read: ${wordsOf(error)}`);
  } finally {
    isReading = false;
  }
  nextAt = performance.now() + Math.max(PAUSE_MS_MIN, REST * (performance.now() - begin));
}

async function listQueues() {
  const total = cluster.keys;
  listedWith = undefined; // so that a failed read is repeated
  const found = [];
  let hasMore = false;
  for (const prefix of takePrefixes()) {
    const page = await queuesUnder(prefix);
    if (page.queues.length === 0) dropPrefix(prefix);
    found.push(...page.queues);
    hasMore = found.length > QUEUES_MAX || page.hasMore;
    if (hasMore) break;
  }
  queues = found.slice(0, QUEUES_MAX);
  isPart = hasMore;
  listedWith = total;
  storePrefixes(queues.map(({ prefix }) => prefix));
}

async function queuesUnder(prefix) {
  const index = prefix + INDEX;
  if (new TextEncoder().encode(index).length > KEY_BYTES_MAX) return { queues: [], hasMore: false };
  const { keys, cursor } = await scan(index, { limit: QUEUES_MAX + 1 });
  const listings = keys.filter((key) => prefix === "" || clientPrefixOf(key) === prefix);
  return {
    queues: listings.map((key) => ({ prefix, key: key.slice(index.length) })),
    hasMore: listings.length > 0 && cursor !== undefined,
  };
}

async function countQueues(until) {
  const readAt = Date.now();
  const found = new Map();
  let problem = "the cluster answers slowly";
  for (const queue of queues) {
    if (performance.now() > until) break;
    try {
      found.set(queue, await readQueue(queue));
    } catch (error) {
      problem = wordsOf(error);
    }
  }
  const missing = queues.length - found.size;
  show(`Read at ${clock(readAt)}${missing > 0 ? `, except for ${plural(missing, "queue")}: ${problem}` : ""}`, found);
}

/** With `from`, the cluster refuses a prefix that would need a scan of all slots. */
async function scan(prefix, options) {
  return await call("GET", `/keys?${new URLSearchParams({ prefix, from: "", limit: PAGE_KEYS, ...options })}`);
}

/** The first keys of a list, and its `length` if it has more. */
async function readList(prefix) {
  const page = await scan(prefix);
  if (page.cursor === undefined) return page;
  return { ...page, length: (await call("GET", `/count?${new URLSearchParams({ prefix })}`)).count };
}

async function readQueue({ prefix, key }) {
  const queue = prefix + key;
  const now = cluster.at + performance.now() - cluster.receivedAt; // the browser's clock may be wrong
  const [waiting, delayed, failed, active, clients, meta] = await Promise.all([
    ...["wait/", "delayed/", "failed/"].map((list) => readList(`${queue}~${list}`)),
    ...["active/", "clients/", "meta"].map((list) => scan(`${queue}~${list}`, { values: true })),
  ]);
  const valuesOf = ({ entries }) => entries.map(({ value }) => JSON.parse(value));
  const firstOf = ({ keys }) => keys[0]?.slice(queue.length).split("/") ?? [];
  const locks = valuesOf(active).flatMap((byJob) => Object.values(byJob));
  // The locks of a dead process stay until another worker takes its jobs back.
  const running = locks.filter(({ until }) => until > now).length;
  const workers = valuesOf(clients).flatMap((names) => names.filter((name) => isWorker(name, key))).length;
  // It also takes a worker to move a delayed job whose time has come.
  const hasWork = waiting.keys.length > 0 || locks.length > running || Number(firstOf(delayed)[1]) <= now;
  return {
    isPaused: valuesOf(meta)[0]?.paused !== undefined,
    needsWorker: hasWork && workers === 0 && clients.cursor === undefined,
    stalled: locks.length > running && `${counted(active, locks.length - running)} stalled`,
    cells: [
      counted(waiting),
      waited(firstOf(waiting)[2], now),
      counted(active, running),
      counted(delayed),
      counted(failed),
      counted(clients, workers),
    ],
  };
}

/** Workers are `PREFIX:BASE64` or `PREFIX:BASE64:w:NAME`. Listeners for events end in `:qe`. */
function isWorker(name, queue) {
  return /^[^:]*(?:$|:w:)/.test(name.slice(queue.lastIndexOf(":") + 1));
}

function counted({ keys, cursor, length }, found = keys.length) {
  if (length !== undefined) return count(length);
  return `${count(found)}${cursor === undefined ? "" : "+"}`;
}

/**
 * @param order From a key in `wait/`: when the job got there, in microseconds. After a 0, the job
 *   overtakes others, and the number counts down.
 */
function waited(order, now) {
  if (order === undefined) return "–";
  const micros = Number(order.slice(1));
  const ms = now - (order.startsWith("0") ? ORDER_MAX - micros : micros) / 1_000;
  // The time is from another machine's clock. If that is far ahead, it is meaningless.
  return ms >= 1_000 ? duration(ms) : ms > -ROUND_MS ? "< 1 s" : "–";
}

/** @param found What was read, by queue. The others are shown without numbers. */
function show(note, found = new Map()) {
  hasNumbers = found.size > 0;
  card.hidden = link.hidden = queues.length === 0;
  if (card.hidden && link.hasAttribute("aria-current")) location.replace("#health"); // a phone would show nothing
  byId("queues").replaceChildren(...queues.map((queue) => rowOf(queue, found.get(queue))));
  setText("queues-note", note);
  const part = isPart ? `Only the first ${plural(queues.length, "queue")} by name are shown. ` : "";
  setText("queues-limits", `${part}A worker that dies counts for up to a minute.`);
}

/** Has roles and the names of its columns for narrow screens, as in nodes.js. */
function rowOf({ prefix, key }, { isPaused = false, needsWorker = false, stalled = false, cells = [] } = {}) {
  const name = el(
    "span.chip",
    prefix !== "" && el("span.mono.muted", { title: "The prefix of its clients" }, keyText(prefix)),
    el("span.mono", keyText(key.replace(/^bull:(?=[^:]+$)/, ""))),
    isPaused && el("span.badge.paused", "paused"),
    stalled && el("span.badge.suspect", { title: "Jobs whose worker has not renewed their lock" }, stalled),
    needsWorker && el("span.badge.down", "no worker"),
  );
  return el(
    needsWorker ? "tr.down" : "tr",
    { role: "row" },
    el("th", { scope: "row", role: "rowheader" }, name),
    ...COLUMNS.map((column, index) => el("td.number", { role: "cell", "data-name": column }, cells[index] ?? "–")),
  );
}
