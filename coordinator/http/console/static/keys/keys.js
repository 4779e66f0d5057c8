// The key editor: value, version and replicas. Saving and deleting are compare-and-set on the
// version that is shown, so no concurrent write is lost.

import { call, getByPath, run, wordsOf } from "../api.js";
import { byId, bytes, duration, el, keyText, put, table } from "../format.js";
import { collectionNote, deleteWarningOf, writeKey } from "./collection-keys.js";
import { jsonOf } from "./json.js";
import { withLineEnds } from "./line-ends.js";
import { highlight, highlightedKey, keep, startList } from "./key-list.js";
import { streamOf } from "./stream-keys.js";
import { StreamView } from "./stream-view.js";
import { confirm } from "../cluster/manage.js";
import { isOperator, viewer } from "../viewer.js";

const detail = byId("key-detail");
/** A change is shown after this time. By then, a key that was being opened may show it. */
const SETTLE_MS = 500;
/** The version that is shown, and whether the user has edited its value. */
let shownVersion;
let isEdited = () => false;
/** Ends when the last write of this page is shown. */
let writing = Promise.resolve();
/** How often a key was opened. */
let opened = 0;
/** @type {StreamView | undefined} The stream that was opened last. */
let stream;

/** The choices for the expiry of a key. */
const LIFETIMES = [
  ["never", null],
  ["in 1 minute", 60_000],
  ["in 1 hour", 3_600_000],
  ["in 1 day", 86_400_000],
  ["in 7 days", 604_800_000],
];

export function startKeys() {
  startList({ onOpen: choose, onOpenStream: chooseStream, onSearch: close, onChange: changedElsewhere });
  byId("new-key").addEventListener("click", edit);
}

const level = () => /** @type {HTMLSelectElement} */ (byId("level")).value;
/** Conditional writes need at least a quorum. */
const writeLevel = () => (level() === "all" ? "all" : "quorum");

/** On a phone, the key is shown below the list. */
function choose(key) {
  void open(key);
  detail.scrollIntoView({ block: "nearest" });
}

/** @param key Is opened instead, if the partition turns out to be no stream. */
function chooseStream(partition, key = `${partition}head`) {
  highlight(partition);
  stream = new StreamView(partition, () => void open(key));
  detail.replaceChildren(stream.element);
  void stream.refresh();
  detail.scrollIntoView({ block: "nearest" });
}

/** Opens a key from another card, or the stream that it belongs to. */
export function showKey(key) {
  location.hash = "keys-card";
  byId("keys-card").scrollIntoView();
  const partition = streamOf(key);
  if (partition === undefined || key === `${partition}turn`) void open(key);
  else chooseStream(partition, key);
}

function close() {
  highlight(undefined);
  detail.replaceChildren(el("p.muted.no-choice", "Choose a key to see its value and its version."));
}

/**
 * Versions are an epoch and a number, such as 3.17.
 * @param shown Undefined if the key has no value.
 */
function isNewer(version, shown = "0.0") {
  const [epoch, number] = version.split(".").map(Number);
  const [shownEpoch, shownNumber] = shown.split(".").map(Number);
  return epoch === shownEpoch ? number > shownNumber : epoch > shownEpoch;
}

/** Shows another client's change, unless this page has unsaved edits. */
async function changedElsewhere({ key, version, hasValue }) {
  if (stream && streamOf(key) === stream.partition) void stream.refresh();
  if (key !== highlightedKey()) return;
  await new Promise((resolve) => setTimeout(resolve, SETTLE_MS));
  await writing;
  if (!hasValue && shownVersion === undefined) return;
  if (key !== highlightedKey() || !isNewer(version, shownVersion)) return;
  if (!isEdited()) return void open(key);
  const status = detail.querySelector("[role=status]");
  if (status) status.textContent = `Changed meanwhile (version ${version}): read again before you save.`;
}

async function open(key, message) {
  const own = ++opened;
  // A later call shows the key itself. A second form would replace the one being edited.
  const isCurrent = () => own === opened && highlightedKey() === key;
  highlight(key);
  // Remove the old form now, or it could be replaced while the user types.
  detail.replaceChildren(el("h3.mono.key-name", keyText(key)), el("p.muted.small", { role: "status" }, "Reading…"));
  const hasReplicas = isOperator && !document.body.classList.contains("store");
  const where = hasReplicas && call("GET", `/admin/where?${new URLSearchParams({ key })}`).catch(() => undefined);
  const context = Promise.all([where, collectionNote(key)]);
  try {
    const entry = await (viewer.readOnly ? getByPath(key, level()) : run({ op: "get", key, consistency: level() }));
    const [replicas, note] = await context;
    if (isCurrent()) show({ ...entry, key }, { replicas, note }, message);
  } catch (error) {
    const [replicas, note] = await context;
    const words = error.code === "NOT_FOUND" ? `This key has no value. ${message ?? ""}`.trim() : wordsOf(error);
    if (isCurrent()) show({ key }, { replicas, note }, words);
  }
}

/**
 * @typedef {string | { base64: string }} Value
 * @param {{ key: string, value?: Value, version?: string, stale?: boolean, ttlMs?: number }} entry
 */
function show({ key, value, version, stale, ttlMs }, { replicas, note }, message) {
  const isBinary = value !== undefined && typeof value !== "string";
  const stored = isBinary ? value.base64 : (value ?? "");
  const text = el("textarea.mono", { id: "value", rows: 6, spellcheck: false, value: stored });
  text.readOnly = viewer.readOnly;
  const label = el("label", { for: "value" }, isBinary ? "Value (base64)" : "Value");
  const result = el("p.small", { role: "status" }, message ?? "");
  shownVersion = version;
  const edited = () => withLineEnds(stored, text.value);
  isEdited = () => edited() !== stored;
  const write = (operation) => void changed({ ...operation, key }, result, value);
  const condition = version === undefined ? { ifAbsent: true } : { ifVersion: version };
  const save = () => {
    const next = isBinary ? { base64: text.value } : edited();
    write({ op: "put", value: next, ...condition, keepTtl: version !== undefined });
  };
  const remove = async () => {
    const sure = await confirm({
      title: "Delete this key?",
      text: `${keyText(key)} is deleted if its version is still ${version}.`,
      warning: await deleteWarningOf(key),
      action: "Delete",
      dangerous: true,
    });
    if (sure) write({ op: "delete", ...condition });
  };
  const saveButton = el("button.primary.change", { onclick: save }, "Save");
  const expiry = lifetimeOf("expiry", ttlMs);
  expiry.addEventListener("change", () => {
    const chosen = LIFETIMES.find(([name]) => name === expiry.value);
    // A success replaces this form. Otherwise the list returns to what is stored.
    if (chosen)
      void changed({ op: "expire", ttlMs: chosen[1], key }, result, value).then(() => (expiry.selectedIndex = 0));
  });
  const json = isBinary ? undefined : jsonOf(stored);
  const editButton = el("button.change", { onclick: editJson }, "Edit");
  function editJson() {
    json.replaceWith(label, text);
    editButton.replaceWith(saveButton);
    text.focus();
  }
  detail.replaceChildren(
    el("h3.mono.key-name", keyText(key)),
    el("p.muted.small", version === undefined ? "No version" : factsOf({ stored, isBinary, version, stale, json })),
    ...(note ? [note] : []),
    ...(json ? [json] : [label, text]),
    ...(version === undefined ? [] : [el("label", { for: "expiry" }, "Expires"), expiry]),
    el(
      "div.buttons",
      el("button", { onclick: () => void open(key) }, "Read again"),
      version !== undefined && el("button.danger.change", { onclick: () => void remove() }, "Delete…"),
      json ? editButton : saveButton,
    ),
    result,
    ...(replicas ? replicasOf(replicas) : []),
  );
}

/** A list of lifetimes. @param ttlMs The present lifetime. Undefined if the key never expires. */
function lifetimeOf(id, ttlMs) {
  const names = LIFETIMES.map(([name]) => name);
  if (ttlMs !== undefined) names.unshift(`in ${duration(ttlMs)}`);
  return el("select", { id, disabled: viewer.readOnly }, ...names.map((name) => el("option", { value: name }, name)));
}

function factsOf({ stored, isBinary, version, stale, json }) {
  const size = isBinary ? atob(stored).length : new TextEncoder().encode(stored).length;
  const form = isBinary ? "bytes" : json ? "JSON, formatted" : "text";
  return [`Version ${version}`, bytes(size), form, stale && "read at level one: may be stale"]
    .filter(Boolean)
    .join(" · ");
}

/** @param [shown] The value on which the change is based. */
function changed(operation, result, shown) {
  return (writing = store(operation, result, shown));
}

async function store(operation, result, shown) {
  result.className = "small";
  result.textContent = "Storing…";
  try {
    const done = await writeKey({ ...operation, consistency: writeLevel() }, shown);
    if (!done) return put(result, "Nothing was changed.");
    await open(operation.key, done);
    if (operation.op !== "expire") keep(operation.key, operation.op === "put");
  } catch (error) {
    result.className = "small bad-text";
    result.textContent =
      error.code === "CONDITION_FAILED" && error.index === undefined
        ? `Changed meanwhile${error.version ? ` (version ${error.version})` : ""}: read again first.`
        : wordsOf(error);
  }
}

function replicasOf({ slot, replicas }) {
  const rows = replicas.map(({ id, status, version, tombstone, digest, inSync }) => {
    const [kind, state] = status !== "ok" ? ["down", status] : inSync ? ["up", "in sync"] : ["suspect", "behind"];
    const shown = version ? `${version}${tombstone ? " (deleted)" : ""}` : "–";
    return [id, el(`span.badge.${kind}`, state), el("span.mono", shown), el("span.mono", digest ?? "–")];
  });
  return [
    el("h4", `Replicas of slot ${slot}`),
    table("Replicas of the key", ["Node", "State", "Version", "Value hash"], rows),
  ];
}

/** Shows the form for a new key. */
function edit() {
  highlight(undefined);
  const key = el("input.mono", {
    id: "new-key-name",
    required: true,
    maxLength: 1024,
    value: viewer.prefix,
    autocomplete: "off",
    spellcheck: false,
  });
  const text = el("textarea.mono", { id: "new-value", rows: 6, spellcheck: false });
  const expiry = lifetimeOf("new-expiry");
  const result = el("p.small", { role: "status" });
  const form = el(
    "form",
    el("h3", "New key"),
    el("label", { for: "new-key-name" }, "Key"),
    key,
    el("label", { for: "new-value" }, "Value"),
    text,
    el("label", { for: "new-expiry" }, "Expires"),
    expiry,
    el("div.buttons", el("button.primary", { type: "submit" }, "Store")),
    result,
  );
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const name = key.value;
    highlight(name);
    const ttlMs = LIFETIMES.find(([choice]) => choice === expiry.value)?.[1] ?? undefined;
    void changed({ op: "put", key: name, value: text.value, ttlMs, ifAbsent: true }, result);
  });
  detail.replaceChildren(form);
  key.focus();
}
