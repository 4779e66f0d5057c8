// The table of nodes, and the list of coordinators below it. Rows are updated in place, so that
// focus and selection survive. Problems are highlighted, with the reason next to the state.

import {
  byId,
  bytes,
  command,
  count,
  duration,
  el,
  keyText,
  latency,
  plural,
  put,
  rate,
  setText,
  share,
} from "../format.js";
import { removeNode } from "./manage.js";
import { choose, colorOf } from "./ring.js";

const body = byId("nodes");
const rows = new Map();

const SILENT_MS = 1_000;
/** A follower is a second or two behind while keys are written. */
const LATE_MS = 5_000;
/** Nodes report their longest delays in this time. */
const DELAYS_MS = 10_000;
/** Since when each node has been slow all the time, by the leader's clock. */
const slowSince = new Map();
const NO_LIMITS = { diskDelayMs: Infinity, eventLoopDelayMs: Infinity };

/** @returns names of the nodes that are slow */
export function showNodes({ at, nodes, operations, slowFrom = NO_LIMITS }) {
  const ids = new Set(nodes.map(({ id }) => id));
  for (const [id, row] of rows) {
    if (ids.has(id)) continue;
    row.element.remove();
    rows.delete(id);
    slowSince.delete(id);
  }
  body.parentElement?.classList.toggle(
    "with-zones",
    nodes.some(({ zone }) => zone !== undefined),
  );
  const sorted = [...nodes].sort((a, b) => a.id.localeCompare(b.id, "en", { numeric: true }));
  const largest = Math.max(...nodes.map((node) => node.share), 0.0001);
  // Copying its first slots takes all of a node's time. That says nothing about its machine.
  const joining = new Set(nodes.map(({ id }) => id).filter((id) => operations.some((one) => isJoin(one, id))));
  for (const node of nodes) {
    if (joining.has(node.id) || !slownessOf(node, slowFrom)) slowSince.delete(node.id);
    else if (!slowSince.has(node.id)) slowSince.set(node.id, at);
  }
  // A single slow write counts for as long as delays are measured, and happens on any busy machine.
  const isSlow = ({ id }) => at - slowSince.get(id) > 2 * DELAYS_MS;
  sorted.forEach((node, index) => {
    const row = rows.get(node.id) ?? newRow(node.id);
    if (body.children[index] !== row.element) body.insertBefore(row.element, body.children[index] ?? null);
    fill(row, node, { largest, limits: isSlow(node) ? slowFrom : NO_LIMITS });
  });
  showStorage(sorted);
  return sorted.filter(isSlow).map(({ id }) => id);
}

/** Below the table, which has no room for more columns. */
function showStorage(nodes) {
  const chips = nodes.flatMap(
    ({ id, bytes: stored, tableBytes, tableUsedBytes, tombstones, scrubbedAgoMs, damage }) => {
      if (tombstones === undefined) return [];
      const rest = stored > tableUsedBytes ? ", and more in the log" : "";
      const table = tableBytes === undefined ? "" : `${bytes(tableUsedBytes)} of ${bytes(tableBytes)} in use${rest} · `;
      const scrubbed = scrubbedAgoMs === undefined ? "" : ` · scrubbed ${duration(scrubbedAgoMs)} ago`;
      const scrub = damage === undefined ? scrubbed : " · damaged";
      return [el("li.chip", el("b", id), el("span.small", table + plural(tombstones, "tombstone") + scrub))];
    },
  );
  byId("storage").hidden = chips.length === 0;
  const list = byId("tables");
  if (list.textContent !== chips.map(({ textContent }) => textContent).join("")) list.replaceChildren(...chips);
}

/** Whether this operation adds the node now, or did so while its delays were measured. */
function isJoin({ command, endedAgoMs = 0 }, id) {
  return endedAgoMs < DELAYS_MS && command.startsWith(`addnode ${id} `);
}

export function markRow(id) {
  for (const [own, { element }] of rows) element.classList.toggle("chosen", own === id);
}

function newRow(id) {
  // On narrow screens each row becomes a card, and browsers no longer see a table. So each cell
  // also has its role and the name of its column.
  const cell = (classes = "", name, ...children) =>
    el(`td${classes}`, { role: "cell", "data-name": name }, ...children);
  const parts = {
    state: el("span.badge"),
    bar: el("span.bar-fill"),
    share: el("span.mono"),
    address: el("span.muted.small.mono.cluster-only"),
    zone: cell(".zone", "Zone"),
    dot: el("span.swatch", { "aria-hidden": "true" }),
    keys: cell(".number", "Keys"),
    bytes: cell(".number.wide", "Size"),
    free: cell(".number.wide", "Free"),
    ops: cell(".number", "Ops/s"),
    disk: cell(".number", "Disk"),
    loop: cell(".number", "Stall"),
    why: el("span.small.muted"),
  };
  const remove = el(
    "button.small.change",
    { "aria-label": `Remove node ${id}`, onclick: () => removeNode(id) },
    "Remove",
  );
  const element = el(
    "tr",
    { "data-node": id, role: "row" },
    el(
      "th",
      { scope: "row", role: "rowheader" },
      el("span.node-name", parts.dot, el("span", el("b", id), parts.address)),
    ),
    cell("", undefined, el("span.state", parts.state, parts.why)),
    parts.zone,
    cell(".cluster-only", "Share", el("span.share", el("span.bar", { "aria-hidden": "true" }, parts.bar), parts.share)),
    parts.keys,
    parts.bytes,
    parts.free,
    parts.ops,
    parts.disk,
    parts.loop,
    cell(".number.cluster-only", undefined, remove),
  );
  element.addEventListener("pointerenter", () => choose(id));
  element.addEventListener("pointerleave", () => choose(undefined));
  element.addEventListener("focusin", () => choose(id));
  element.addEventListener("focusout", () => choose(undefined));
  const row = { element, ...parts };
  rows.set(id, row);
  return row;
}

function fill(row, node, { largest, limits }) {
  const { id, address, state, zone } = node;
  put(row.state, state);
  row.state.className = `badge ${state}`;
  put(row.address, address);
  put(row.zone, zone ?? "none");
  row.zone.classList.toggle("unusual", zone === undefined);
  row.dot.style.background = colorOf(id);
  row.bar.style.background = colorOf(id);
  row.bar.style.width = `${(node.share / largest) * 100}%`;
  put(row.share, share(node.share));
  put(row.keys, count(node.keys));
  put(row.bytes, bytes(node.bytes));
  put(row.free, bytes(node.diskFreeBytes));
  put(row.ops, rate(node.opsPerSecond));
  put(row.disk, latency(node.diskDelayMs));
  row.disk.classList.toggle("unusual", node.diskDelayMs >= limits.diskDelayMs);
  put(row.loop, latency(node.eventLoopDelayMs));
  row.loop.classList.toggle("unusual", node.eventLoopDelayMs >= limits.eventLoopDelayMs);
  const problem = problemOf(node, slownessOf(node, limits));
  put(row.why, problem ?? (node.unchecked > 0 ? "checking" : ""));
  row.why.classList.toggle("warn-text", problem !== undefined);
  row.element.classList.toggle("down", state === "down");
}

/** The problem of a node, to be shown next to its state. */
function problemOf({ state, lastHeardMs, unreachable, diskFull, missed, behindMs }, slow) {
  if (diskFull) return "disk full";
  if (unreachable !== undefined && unreachable !== "no answer") return unreachable;
  if (lastHeardMs === null) return "no answer";
  if (lastHeardMs >= SILENT_MS) return `silent for ${duration(lastHeardMs)}`;
  return slow ?? (missed > 0 && state !== "joining" ? `behind for ${duration(behindMs)}` : undefined);
}

function slownessOf({ diskDelayMs, eventLoopDelayMs }, limits) {
  if (diskDelayMs >= limits.diskDelayMs) return "slow disk";
  // Waiting for the disk also blocks the event loop. Then only the disk is slow.
  return eventLoopDelayMs - diskDelayMs >= limits.eventLoopDelayMs ? "busy CPU" : undefined;
}

export function showCoordinators({ leader, standbys, epoch }) {
  const text = JSON.stringify([leader?.address, standbys, epoch]);
  const list = byId("coordinators");
  if (list.dataset.shown === text) return;
  list.dataset.shown = text;
  const chip = (address, kind, note) =>
    el("li.chip", el(`span.badge.${kind}`, kind), el("span.mono", address), el("span.muted.small", note));
  const start = `./runtime serve --join ${leader?.address ?? "<leader>"}`;
  list.replaceChildren(
    ...(leader ? [chip(leader.address, "leader", `epoch ${epoch}`)] : []),
    ...standbys.map((address) => chip(address, "standby", "takes over if the leader dies")),
    ...(standbys.length > 0
      ? []
      : [el("li.chip", el("span.badge.none", "no standby"), el("span.small", "Start one:"), command(start))]),
  );
  setText("tile-standbys", String(standbys.length));
  byId("tile-standbys").className = `tile-value ${standbys.length === 0 ? "warn-text" : ""}`;
  setText("tile-standbys-note", standbys[0] ?? "no failover");
}

/** The followers that `./runtime follow` keeps, and their replication lag. */
export function showFollowers({ followers = [] }) {
  byId("following").hidden = followers.length === 0;
  byId("followers").replaceChildren(
    ...followers.map(({ name, behindMs }) => {
      const kind = behindMs < LATE_MS ? "up" : "suspect";
      const state = behindMs === 0 ? "up to date" : `${duration(behindMs)} behind`;
      return el("li.chip", el("span.mono", keyText(name)), el(`span.badge.${kind}`, state));
    }),
  );
}
