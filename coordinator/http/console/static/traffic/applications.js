// The table of applications, with their size and traffic. Rows are updated in place, so that focus
// and selection survive. A name leads to the application's keys.
import { about, byId, bytes, count, el, keyText, plural, put, rate, setText } from "../format.js";
import { searchFor } from "../keys/key-list.js";
import { reportPrefix } from "../queue-prefixes.js";
import { sizeNote } from "./poll.js";

/** The queues of only the largest applications are looked for, because each takes a request. */
const WITH_QUEUES_MAX = 100;

const body = byId("apps");
const heads = [...byId("apps-table").querySelectorAll("th[data-order]")];
const rows = new Map();
/** The prefixes under which queues were looked for. */
const reported = new Set();
let apps = [];
/** The field that the rows are sorted by. */
let order = "bytes";

export function startApplications() {
  for (const head of heads)
    head.querySelector("button")?.addEventListener("click", () => {
      order = head.getAttribute("data-order") ?? order;
      for (const other of heads) other.removeAttribute("aria-sort");
      head.setAttribute("aria-sort", order === "app" ? "ascending" : "descending");
      showRows();
    });
}

export function showApplications(traffic) {
  ({ apps } = traffic);
  byId("apps-table").hidden = apps.length === 0;
  byId("no-apps").hidden = apps.length > 0;
  const notes = [plural(apps.length, "application"), sizeNote(traffic), ...traffic.notes];
  setText("apps-note", apps.length === 0 ? "" : notes.filter((note) => note !== "").join(" · "));
  showRows();
  for (const { prefix, keys } of sortedBy("bytes").slice(0, WITH_QUEUES_MAX)) {
    if (!keys || reported.has(prefix)) continue;
    reported.add(prefix);
    reportPrefix(prefix);
  }
}

/** The rows stay, because sizes and names are still useful during an outage. */
export function showNoApplications(why) {
  setText("apps-note", why);
}

function sortedBy(field) {
  const byName = (a, b) => a.app.localeCompare(b.app, "en", { numeric: true });
  return apps.toSorted((a, b) => (field === "app" ? 0 : b[field] - a[field]) || byName(a, b));
}

function showRows() {
  const names = new Set(apps.map(({ app }) => app));
  for (const [name, row] of rows) {
    if (names.has(name)) continue;
    row.element.remove();
    rows.delete(name);
  }
  const largest = Math.max(1, ...apps.map((app) => app.bytes));
  const focused = document.activeElement;
  sortedBy(order).forEach((app, index) => {
    const row = rows.get(app.app) ?? newRow(app.app);
    if (body.children[index] !== row.element) body.insertBefore(row.element, body.children[index] ?? null);
    fill(row, app, largest);
  });
  // Moving a row takes the focus from it.
  if (focused instanceof HTMLElement && body.contains(focused)) focused.focus({ preventScroll: true });
}

function newRow(name) {
  const parts = {
    name: el("button.link", { title: `Show the keys of ${name}` }, name),
    prefix: el("span.mono.muted.small"),
    bar: el("span.bar-fill"),
    bytes: el("span"),
    keys: el("td.number.narrow-gone"),
    reads: el("td.number"),
    writes: el("td.number"),
    clients: el("td.number.narrow-gone"),
  };
  const element = el(
    "tr",
    { "data-app": name },
    el("th", { scope: "row" }, el("span.app-name", parts.name, parts.prefix)),
    el("td.number", el("span.share", el("span.bar", { "aria-hidden": "true" }, parts.bar), parts.bytes)),
    parts.keys,
    parts.reads,
    parts.writes,
    parts.clients,
  );
  const row = { element, ...parts };
  rows.set(name, row);
  return row;
}

function fill(row, app, largest) {
  row.name.onclick = () => searchFor(app.prefix);
  put(row.prefix, app.prefix === `${app.app}/` ? "" : keyText(app.prefix));
  row.bar.style.width = `${(app.bytes / largest) * 100}%`;
  put(row.bytes, about(bytes(app.bytes), app.exact));
  put(row.keys, about(count(app.keys), app.exact));
  put(row.reads, rate(app.readsPerSecond));
  put(row.writes, rate(app.writesPerSecond));
  put(row.clients, count(app.clients));
}
