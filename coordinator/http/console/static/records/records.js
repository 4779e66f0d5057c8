// The view of records: the collections, and one of them as a table, a page at a time. It is loaded
// when it is first opened. A page is read on request, and does not follow later changes.
import { call, wordsOf } from "../api.js";
import { about, byId, count, el, focusOn, keyText, plural } from "../format.js";
import { collectionsPanel, findCollections, markChosen } from "./collections.js";
import { editRecord } from "./editor.js";
import { currentPlace, linkTo } from "./place.js";
import { queryForm } from "./query-form.js";
import { recordsTable } from "./table.js";
import { findTenants, tenantLinks, tenantSuggestions } from "./tenants.js";

const title = el("h2", { id: "records-title" });
const total = el("span.muted", { id: "records-total" });
const news = el("p.small.good-text", { role: "status", id: "records-news" });
const query = el("div");
const content = el("div.records-content");
const range = el("p.muted.small", { role: "status", id: "records-range" });
const previous = el("button", { onclick: () => void turn(previous, starts.slice(0, -1)) }, "Previous");
const next = el("button", { onclick: () => void turn(next, [...starts, following]) }, "Next");

/** @typedef {{ after?: string, skipped: number }} Start Where a page begins. */
const FIRST = [{ skipped: 0 }];
/** @type {Start[]} Of the pages up to the one that is shown. */
let starts = FIRST;
/** @type {Start} */
let following;
let place = currentPlace();
/** @type {import("./query-form.js").Index[]} */
let indexes = [];
/** The number of the latest read. Earlier reads do not show their results. */
let attempt = 0;
/** The place whose total was requested. The nodes walk its keys for that. */
let counted;
/** The collection whose tenants the form suggests. */
let suggested;

byId("records").append(
  collectionsPanel,
  el(
    "div.records-main",
    el("div.records-head", title, total, news),
    query,
    tenantSuggestions,
    content,
    el("div.records-foot", range, el("div.actions", previous, next)),
  ),
);
void findCollections();

/** Shows the first page of what the page's address names. */
export function showRecords() {
  const before = place;
  place = currentPlace();
  if (place.collection === "" && before.collection !== "") {
    place = before; // the menu leads back to where the user was
    history.replaceState(null, "", linkTo(place));
  }
  markChosen();
  title.textContent = keyText(place.collection) || "Records";
  total.textContent = news.textContent = "";
  if (place.collection === "") return showNote("Here you can see and correct the records of kv.collection.");
  if (place.collection !== before.collection) indexes = [];
  showForm();
  showNote("Reading…");
  void read(FIRST);
}

function go(wanted) {
  if (linkTo(wanted) !== location.hash) history.pushState(null, "", linkTo(wanted));
  showRecords();
}

function showForm() {
  const focused = query.querySelector(":focus")?.id;
  query.replaceChildren(queryForm(place, indexes, go));
  if (focused) focusOn(query, "id", focused);
}

function showNote(text, role = "status") {
  content.replaceChildren(el(`p.records-note.${role === "alert" ? "bad-text" : "muted"}`, { role }, text));
  range.textContent = "";
  previous.ariaDisabled = next.ariaDisabled = "true"; // `disabled` would drop the keyboard's focus
}

async function turn(button, wanted) {
  if (button.ariaDisabled === "true") return;
  news.textContent = "";
  await read(wanted);
  content.scrollTop = 0;
}

/** Never rejects. @param {Start[]} wanted */
async function read(wanted) {
  const own = ++attempt;
  const { after } = wanted[wanted.length - 1];
  const asked = new URLSearchParams({
    ...place,
    values: JSON.stringify(place.values),
    reverse: String(place.reverse),
    ...(after !== undefined && { after }),
  });
  try {
    const page = await call("GET", `/console/records?${asked}`);
    if (own !== attempt) return;
    starts = wanted;
    showPage(page);
  } catch (error) {
    if (own === attempt) showNote(wordsOf(error), "alert");
  }
}

function showPage(page) {
  if (JSON.stringify(page.indexes) !== JSON.stringify(indexes)) {
    ({ indexes } = page);
    showForm();
  }
  const index = indexes.find(({ name }) => name === place.index);
  const lacksValues = index !== undefined && index.by.length !== place.values.length;
  const { skipped } = starts[starts.length - 1];
  void offerTenants(!lacksValues && skipped + page.rows.length === 0);
  if (lacksValues) return showNote(`Type a value for ${index.by.join(" and ")}.`);
  following = { after: page.next, skipped: skipped + page.rows.length };
  if (page.rows.length === 0) showNote(emptyNote(skipped));
  else {
    const order = index?.unique === false ? { field: index.sort[0] ?? "id", reverse: place.reverse } : undefined;
    content.replaceChildren(recordsTable(page, order, (key) => void open(key)));
    const notes = [!index && "in no order", page.hasMoreColumns && "open a record for its other fields"];
    range.textContent = [`${count(skipped + 1)}–${count(following.skipped)}`, ...notes].filter(Boolean).join(", ");
  }
  previous.ariaDisabled = String(starts.length === 1);
  next.ariaDisabled = String(page.next === undefined);
  if (page.next === undefined) total.textContent = plural(following.skipped, "record");
  else if (counted !== place) void showTotal(page.prefix);
}

function emptyNote(skipped) {
  if (skipped > 0) return "No more records.";
  return place.index === "" ? "No records." : "No record matches.";
}

/** The table does not wait for them. An empty one searches again, because a tenant may be new. */
async function offerTenants(isEmpty) {
  if (!isEmpty && suggested === place.collection) return;
  const own = attempt;
  suggested = place.collection;
  const links = tenantLinks(place, await findTenants(suggested));
  if (links && isEmpty && own === attempt) content.append(links);
}

/** Counting takes longer than a page, so the table neither waits for it nor needs it. */
async function showTotal(prefix) {
  const own = (counted = place);
  const size = await call("GET", `/usage?${new URLSearchParams({ prefix, limit: "1" })}`).catch(() => undefined);
  if (size && own === place) total.textContent ||= about(plural(size.keys, "record"), size.exact);
}

async function open(key) {
  news.textContent = "";
  const done = await editRecord(key);
  if (done === undefined) return;
  total.textContent = "";
  counted = undefined;
  await read(starts);
  news.textContent = done;
  if (document.activeElement !== document.body) return;
  focusOn(content, "data-record", key);
  if (document.activeElement === document.body) (content.querySelector("button") ?? byId("records-show")).focus();
}
