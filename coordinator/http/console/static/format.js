// Formats numbers, sizes and times, and creates elements. Text from the cluster is never parsed as
// HTML.
const NUMBER = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

/** For example 12,345. From 100,000 on: 123.4K. */
export function count(value) {
  if (value === null || value === undefined) return "–";
  return value >= 100_000 ? SHORT.format(value) : NUMBER.format(value);
}

export function plural(value, word, words = `${word}s`) {
  return `${count(value)} ${value === 1 ? word : words}`;
}

export function bytes(value) {
  if (value === null || value === undefined) return "–";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  let rest = value;
  for (; rest >= 1024 && unit < units.length - 1; unit++) rest /= 1024;
  return `${unit === 0 || rest >= 100 ? Math.round(rest) : rest.toFixed(1)} ${units[unit]}`;
}

/** Marks a figure that is an estimate. */
export function about(text, isExact) {
  return isExact || text === "–" ? text : `≈\u00a0${text}`;
}

/** Operations per second. */
export function rate(value) {
  if (value === null || value === undefined) return "–";
  if (value > 0 && value < 0.05) return "< 0.1";
  return value > 0 && value < 9.95 ? value.toFixed(1) : count(value);
}

export function latency(ms) {
  if (ms === null || ms === undefined) return "–";
  if (ms === 0) return "0 ms";
  if (ms >= 1_000) return `${(ms / 1_000).toFixed(1)} s`;
  return `${ms >= 10 ? ms.toFixed(0) : ms.toFixed(ms >= 1 ? 1 : 2)} ms`;
}

export function duration(ms) {
  if (ms === null || ms === undefined) return "–";
  if (ms < 100) return `${Math.round(ms)} ms`;
  const seconds = ms / 1_000;
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7_200) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.round(seconds / 3_600)} h`;
  return `${Math.round(seconds / 86_400)} days`;
}

export function share(part) {
  return `${(part * 100).toFixed(part > 0 && part < 0.0995 ? 1 : 0)} %`;
}

/** Invisible characters, and those that change the text direction. */
const HIDDEN = /[\p{Cc}\p{Zl}\p{Zp}\u00ad\u200b\u200e\u200f\u202a-\u202e\u2060-\u2069\ufeff]/gu;

export function escaped(text) {
  return text.replace(HIDDEN, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** A key for display: quoted and escaped if it has invisible characters or outer spaces. */
export function keyText(key) {
  const shown = escaped(key);
  return shown === key && key.trim() === key ? key : `"${shown}"`;
}

export function clock(at) {
  return new Date(at).toLocaleTimeString("en-GB");
}

/**
 * Creates an element.
 * @param name Tag and classes, such as `span.badge.up`.
 * @param parts Its properties, if it has any, and then its children. Some properties become
 * attributes, such as those that begin with `aria-` or `data-`.
 */
export function el(name, ...parts) {
  const [tag, ...classes] = name.split(".");
  const element = document.createElement(tag);
  if (tag === "button") element.type = "button"; // otherwise it would submit a form
  if (classes.length > 0) element.className = classes.join(" ");
  const props = parts[0]?.constructor === Object ? parts.shift() : {};
  for (const [key, value] of Object.entries(props)) {
    if (value === undefined || value === null) continue;
    if (/^(?:aria-|data-|role$|for$|scope$|colspan$|list$)/.test(key)) element.setAttribute(key, String(value));
    else element[key] = value;
  }
  element.append(...parts.filter((child) => child !== undefined && child !== null && child !== false));
  return element;
}

/**
 * A table that can be scrolled.
 * @param rows The texts or elements of each row. The first is its title.
 * @param kind The class of all columns but the first.
 */
export function table(label, [first, ...titles], rows, kind = "") {
  const heads = titles.map((title) => el(`th${kind}`, { scope: "col" }, title));
  const lines = rows.map(([name, ...cells]) =>
    el("tr", el("th", { scope: "row" }, name), ...cells.map((cell) => el(`td${kind}`, cell))),
  );
  return el(
    "div.scroll",
    { role: "region", "aria-label": label, tabIndex: 0 },
    el("table", el("thead", el("tr", el("th", { scope: "col" }, first), ...heads)), el("tbody", ...lines)),
  );
}

/** Restores the focus after a list was rendered again. @param {HTMLElement} list */
export function focusOn(list, attribute, value) {
  const element = list.querySelector(`[${attribute}="${CSS.escape(value)}"]`);
  if (element instanceof HTMLElement) element.focus();
}

export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/** A command to type in a terminal. One click selects all of it. */
export function command(text) {
  return el("code.command-line", text);
}

/** Sets a text only if it has changed, because screen readers announce every change. */
export function put(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

export function setText(id, text) {
  put(byId(id), text);
}
