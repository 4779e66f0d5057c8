// The sizes of the key browser's folders, from `GET /usage`.
//
// The nodes walk their keys for that. So each level is measured once for each search, when it is
// first on screen, and one level at a time. Neither a timer nor a change of keys measures again.
import { call, wordsOf } from "../api.js";
import { byId } from "../format.js";

/** The most that the server lists. Smaller folders are shown without a size. */
const ENTRIES_MAX = 1_000;

/**
 * @typedef {{ keys: number, bytes: number, exact: boolean, at: number }} Size
 * @typedef {{ total?: Size, folders?: Map<string, Size>, problem?: string }} Level
 * @type {Map<string, Level>} By prefix. A level is empty until it is measured.
 */
let levels = new Map();
/** The levels that are queued. */
let waiting = [];
let isMeasuring = false;
let isOnScreen = false;
let onMeasured;

export function startSizes(measured) {
  onMeasured = measured;
  new IntersectionObserver((entries) => {
    isOnScreen = entries[entries.length - 1].isIntersecting;
    void measure();
  }).observe(byId("keys-card"));
}

export function dropSizes() {
  levels = new Map();
  waiting = [];
}

/** What is known below a prefix. The first call has it measured. */
export function levelAt(prefix) {
  const known = levels.get(prefix);
  if (known) return known;
  /** @type {Level} */
  const level = {};
  levels.set(prefix, level);
  waiting.push({ prefix, level });
  void measure();
  return level;
}

/** Never rejects. */
async function measure() {
  if (isMeasuring) return;
  isMeasuring = true;
  while (isOnScreen && waiting.length > 0) {
    const { prefix, level } = waiting.shift();
    Object.assign(level, await read(prefix));
    onMeasured();
  }
  isMeasuring = false;
}

async function read(prefix) {
  try {
    const query = new URLSearchParams({ prefix, limit: String(ENTRIES_MAX) });
    const { keys, bytes, exact, entries } = await call("GET", `/usage?${query}`);
    const at = Date.now();
    const folders = entries.filter(({ folder }) => folder).map((entry) => [entry.name, { ...entry, exact, at }]);
    return { total: { keys, bytes, exact, at }, folders: new Map(folders) };
  } catch (error) {
    return { problem: wordsOf(error) };
  }
}
