// The ring shows which nodes hold the slots. It is drawn on a canvas. In the outer ring, each node
// has a sector for its share of the data. Each inner ring shows one copy of all slots.
//
// Slots with the same owners are drawn as one group, because 4096 stripes would be invisible. When
// slots move, the groups change their width slowly, and groups that receive slots shimmer. For
// screen readers, the canvas has a label with the same information.
import { nodeColors } from "./colors.js";
import { byId, el, share } from "../format.js";
import { color, onTheme } from "../theme.js";

const SLOTS = 4096;
const RINGS_MAX = 3;
const TAU = 2 * Math.PI;
/** In this time, groups get two thirds closer to their new width. */
const FOLLOW_MS = 350;
/** How long a group shimmers after it received slots. */
const SHIMMER_MS = 1_600;
/** With more groups than this, the ring changes without animation. */
const MOVING_GROUPS_MAX = 600;
const canvas = /** @type {HTMLCanvasElement} */ (byId("ring-canvas"));
const middle = byId("ring-middle");
const still = matchMedia("(prefers-reduced-motion: reduce)");

/** @type {{rf: number, members: {id: string}[], slots: number[][]}} */
let ring = { rf: 0, members: [], slots: [] };
/** Groups of slots with the same owners, sorted. `width` is the drawn size, in slots. */
let groups = [];
/** The sum of the drawn widths. */
let groupsWidth = SLOTS;
/** Slots per node: `slots` is the real number, and `width` the one that is drawn. */
const held = new Map();
let states = new Map();
/** The zone of each node that has one. Nodes of a zone are side by side. */
let zones = new Map();
let colors = new Map();
let chosen;
let painting = false;
let paintedAt = 0;

const byName = (a, b) => a.localeCompare(b, "en", { numeric: true });
const byPlace = (a, b) => byName(zones.get(a) ?? "", zones.get(b) ?? "") || byName(a, b);

/** Replaces the whole slot table. */
export function showRing(next) {
  const isFirst = ring.members.length === 0;
  ring = next;
  colors = nodeColors(ring.members.map(({ id }) => id));
  regroup(isFirst);
}

/** Updates slots that have new members. */
export function showMoved(moved) {
  for (const [slot, members] of moved) ring.slots[slot] = members;
  regroup(false);
}

function regroup(isFirst) {
  const now = performance.now();
  const counts = new Map();
  const copies = new Map(ring.members.map(({ id }) => [id, 0]));
  for (const members of ring.slots) {
    const owners = members.map((place) => ring.members[place].id);
    const key = owners.slice(0, RINGS_MAX).join(" ");
    counts.set(key, (counts.get(key) ?? 0) + 1);
    for (const id of owners) copies.set(id, (copies.get(id) ?? 0) + 1);
  }
  const known = new Map(groups.map((group) => [group.key, group]));
  for (const key of counts.keys())
    if (!known.has(key)) known.set(key, { key, owners: key.split(" "), width: 0, slots: 0, grewAt: -Infinity });
  for (const group of known.values()) {
    const slots = counts.get(group.key) ?? 0;
    if (slots > group.slots && !isFirst) group.grewAt = now;
    group.slots = slots;
  }
  groups = [...known.values()].sort((a, b) => {
    const at = a.owners.findIndex((owner, index) => owner !== b.owners[index]);
    return at < 0 ? 0 : byPlace(a.owners[at], b.owners[at] ?? "");
  });
  for (const id of held.keys()) if (!copies.has(id)) held.delete(id);
  for (const [id, slots] of copies) held.set(id, { width: held.get(id)?.width ?? 0, slots, grows: false });
  for (const each of held.values()) each.grows = each.slots > each.width + 1;
  if (isFirst || still.matches || groups.length > MOVING_GROUPS_MAX) follow(Infinity);
  describe();
  paintSoon();
}

/** Moves the drawn widths closer to the real ones. @returns whether they still differ */
function follow(ms) {
  const part = 1 - Math.exp(-ms / FOLLOW_MS);
  let isMoving = false;
  for (const each of [...groups, ...held.values()]) {
    each.width += (each.slots - each.width) * part;
    if (Math.abs(each.slots - each.width) > 0.5) isMoving = true;
    else each.width = each.slots;
  }
  groups = groups.filter(({ width, slots }) => width > 0 || slots > 0);
  groupsWidth = groups.reduce((sum, { width }) => sum + width, 0) || SLOTS;
  return isMoving;
}

/** Updates the states of the nodes. A node that is down gets stripes, and its copies are grey. */
export function showStates(list) {
  byId("legend-down").hidden = list.every(({ state }) => state !== "down");
  const changed = list.some(({ id, state }) => states.get(id) !== state) || list.length !== states.size;
  states = new Map(list.map(({ id, state }) => [id, state]));
  const placed = new Map(list.flatMap(({ id, zone }) => (zone === undefined ? [] : [[id, zone]])));
  byId("legend-zones").hidden = placed.size === 0;
  if (String([...placed]) !== String([...zones])) {
    zones = placed;
    regroup(true);
  } else if (changed) paintSoon();
}

/** Highlights a node, or none if `id` is undefined. */
export function choose(id) {
  if (chosen === id) return;
  chosen = id;
  paintSoon();
}

export function colorOf(id) {
  return colors.get(id) ?? color("muted");
}

/** Sets the text in the middle of the ring. */
export function showMiddle(large, small) {
  if (middle.textContent !== `${large}${small}`) middle.replaceChildren(el("b", large), el("span", small));
}

function describe() {
  const total = [...held.values()].reduce((sum, { slots }) => sum + slots, 0) || 1;
  const shares = ring.members.map(({ id }) => `${id} ${share((held.get(id)?.slots ?? 0) / total)}`);
  const text = shares.length === 0 ? "The ring, empty" : `The ring: ${shares.join(", ")} of all copies of slots`;
  canvas.setAttribute("aria-label", text);
}

function paintSoon() {
  if (painting) return;
  painting = true;
  requestAnimationFrame((now) => {
    painting = false;
    const isMoving = follow(Math.min(100, now - paintedAt));
    paintedAt = now;
    if (paint(now) || isMoving) paintSoon();
  });
}

/** @returns whether something still shimmers */
function paint(now) {
  const scale = devicePixelRatio || 1;
  const size = canvas.clientWidth;
  if (size === 0) return false;
  const pixels = Math.round(size * scale);
  if (canvas.width !== pixels || canvas.height !== pixels) canvas.width = canvas.height = pixels;
  const layout = layoutOf(size);
  const context = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
  context.setTransform(scale, 0, 0, scale, 0, 0);
  context.clearRect(0, 0, size, size);
  if (ring.members.length === 0) {
    paintEmpty(context, layout);
    return false;
  }
  paintShares(context, layout);
  for (let copy = 0; copy < layout.rings; copy++) paintCopy(context, layout, copy);
  return paintShimmer(context, layout, now);
}

function layoutOf(size) {
  const longest = Math.max(0, ...ring.members.map(({ id }) => labelOf(id).length));
  const labels = Math.max(size < 360 ? 26 : 40, longest * 7 + 12);
  const outer = size / 2 - labels;
  const thick = Math.max(14, size * 0.05);
  const rings = Math.max(1, Math.min(RINGS_MAX, ...groups.map(({ owners }) => owners.length)));
  const ringsOuter = outer - thick - Math.max(8, size * 0.022);
  const ringThick = Math.max(9, Math.min(size * 0.045, (ringsOuter * 0.42) / rings));
  return { size, center: size / 2, outer, thick, rings, ringsOuter, ringThick };
}

/** With many nodes, the inner rings are too colourful. So all but the first are drawn pale. */
function isCrowded() {
  return ring.members.length > 8;
}

function sector(context, { center }, { from, to, outer, inner }) {
  context.beginPath();
  context.arc(center, center, outer, from, to);
  context.arc(center, center, inner, to, from, true);
  context.closePath();
  context.fill();
}

const angleOf = (width) => (width / groupsWidth) * TAU - TAU / 4;

/** Joins neighbouring groups if this copy has the same owner in them. */
function* runsOf(copy) {
  let [from, to] = [0, 0];
  for (const [index, { owners, width }] of groups.entries()) {
    to += width;
    if (groups[index + 1]?.owners[copy] === owners[copy]) continue;
    yield { from, to, id: owners[copy] };
    from = to;
  }
}

function radiiOf({ ringsOuter, ringThick }, copy) {
  const outer = ringsOuter - copy * (ringThick + 3);
  return { outer, inner: outer - ringThick };
}

function paintCopy(context, layout, copy) {
  const radii = radiiOf(layout, copy);
  const gap = 0.75 / radii.outer; // three quarters of a pixel
  for (const { from, to, id } of runsOf(copy)) {
    const [begin, end] = [angleOf(from), angleOf(to)];
    const between = end - begin > 8 * gap ? gap : -0.0003;
    const isMissing = states.get(id) === "down" || id === undefined;
    const shown = copy > 0 && isCrowded() ? 0.4 : 1;
    context.globalAlpha = chosen === undefined ? shown : chosen === id ? 1 : 0.15;
    context.fillStyle = isMissing ? color("line") : colorOf(id);
    sector(context, layout, { from: begin + between, to: end - between, ...radii });
  }
  context.globalAlpha = 1;
}

/** Highlights the slots that nodes have just received. The effect fades. */
function paintShimmer(context, layout, now) {
  let isShimmering = false;
  let from = 0;
  context.fillStyle = color("shimmer");
  for (const { owners, width, grewAt } of groups) {
    const age = (now - grewAt) / SHIMMER_MS;
    const [begin, end] = [angleOf(from), angleOf(from + width)];
    from += width;
    if (age >= 1) continue;
    isShimmering = true;
    context.globalAlpha = still.matches ? 0.4 : 0.55 * (1 - age) ** 2;
    for (let copy = 0; copy < layout.rings; copy++)
      if (held.get(owners[copy])?.grows) sector(context, layout, { from: begin, to: end, ...radiiOf(layout, copy) });
  }
  context.globalAlpha = 1;
  return isShimmering;
}

/** The sector of each node in the outer ring. */
function* sharesOf() {
  const all = [...held].sort(([a], [b]) => byPlace(a, b));
  const total = all.reduce((sum, [, { width }]) => sum + width, 0) || 1;
  let from = 0;
  for (const [id, { width }] of all) {
    const part = width / total;
    yield { id, part, from, to: from + part };
    from += part;
  }
}

function paintShares(context, layout) {
  const { outer, thick } = layout;
  const gap = ring.members.length > 1 ? 1.5 / outer : 0;
  for (const { id, part, from, to } of sharesOf()) {
    const [begin, end] = [from * TAU - TAU / 4, to * TAU - TAU / 4];
    const isDim = chosen !== undefined && chosen !== id;
    if (end - begin > gap * 3) {
      context.globalAlpha = isDim ? 0.25 : 1;
      context.fillStyle = states.get(id) === "down" ? stripes(context) : colorOf(id);
      sector(context, layout, { from: begin + gap, to: end - gap, outer, inner: outer - thick });
    }
    paintLabel(context, layout, { id, angle: (begin + end) / 2, part, isDim });
  }
  context.globalAlpha = 1;
  paintZones(context, layout);
}

/** A thin line around the nodes of each zone. */
function paintZones(context, layout) {
  const lines = new Map();
  for (const { id, from, to } of sharesOf())
    if (zones.has(id)) lines.set(zones.get(id), { from: lines.get(zones.get(id))?.from ?? from, to });
  context.fillStyle = color("muted");
  const outer = layout.outer + 6;
  for (const { from, to } of lines.values()) {
    const [begin, end] = [from * TAU - TAU / 4 + 5 / outer, to * TAU - TAU / 4 - 5 / outer];
    if (end > begin) sector(context, layout, { from: begin, to: end, outer, inner: outer - 2 });
  }
}

function stripes(context) {
  const tile = document.createElement("canvas");
  tile.width = tile.height = 8;
  const inner = /** @type {CanvasRenderingContext2D} */ (tile.getContext("2d"));
  inner.fillStyle = color("bad-soft");
  inner.fillRect(0, 0, 8, 8);
  inner.strokeStyle = color("bad");
  inner.lineWidth = 2.5;
  inner.beginPath();
  for (const offset of [-8, 0, 8]) {
    inner.moveTo(offset, 8);
    inner.lineTo(offset + 8, 0);
  }
  inner.stroke();
  return context.createPattern(tile, "repeat");
}

/** Shortens the name of a node: removes the prefix that all names share. */
function labelOf(id) {
  const ids = ring.members.map((member) => member.id);
  const common = /^.*[^0-9A-Za-z]/.exec(ids[0] ?? "")?.[0] ?? "";
  const short =
    ids.length > 1 && ids.every((one) => one.startsWith(common) && one !== common) ? id.slice(common.length) : id;
  return short.length > 8 ? `${short.slice(0, 7)}…` : short;
}

function paintLabel(context, { center, outer, size }, { id, angle, part, isDim }) {
  if (part === 0 || (part < 0.012 && ring.members.length > 24)) return;
  const isSmall = ring.members.length > 10 || size < 360;
  const [across, down] = [Math.cos(angle), Math.sin(angle)];
  const edge = outer + (zones.size > 0 ? 5 : 0);
  const [x, y] = [center + across * (edge + 10), center + down * (edge + (isSmall ? 10 : 20))];
  context.globalAlpha = isDim ? 0.35 : 1;
  context.fillStyle = states.get(id) === "down" ? color("bad") : color("text");
  context.font = `600 ${isSmall ? 11 : 13}px system-ui, sans-serif`;
  context.textAlign = Math.abs(across) < 0.25 ? "center" : across > 0 ? "left" : "right";
  context.textBaseline = "middle";
  context.fillText(labelOf(id), x, isSmall ? y : y - 7);
  if (isSmall) return;
  context.font = "12px system-ui, sans-serif";
  context.fillStyle = color("muted");
  context.fillText(share(part), x, y + 8);
}

function paintEmpty(context, { center, outer, thick }) {
  context.save();
  context.strokeStyle = color("line");
  context.lineWidth = thick;
  context.setLineDash([6, 6]);
  context.beginPath();
  context.arc(center, center, outer - thick / 2, 0, TAU);
  context.stroke();
  context.restore();
}

/** The node under the pointer. */
function nodeAt(event) {
  const box = canvas.getBoundingClientRect();
  const [x, y] = [event.clientX - box.left - box.width / 2, event.clientY - box.top - box.height / 2];
  const layout = layoutOf(box.width);
  const radius = Math.hypot(x, y);
  const fraction = (Math.atan2(y, x) / TAU + 1.25) % 1;
  if (radius <= layout.outer + 24 && radius >= layout.outer - layout.thick)
    return [...sharesOf()].find(({ to }) => to >= fraction)?.id;
  const copy = [0, 1, 2].slice(0, layout.rings).find((rank) => {
    const { outer, inner } = radiiOf(layout, rank);
    return radius <= outer && radius >= inner;
  });
  return copy === undefined ? undefined : [...runsOf(copy)].find(({ to }) => to >= fraction * groupsWidth)?.id;
}

/** @param onChoose Called with the node under the pointer, or undefined. */
export function startRing(onChoose) {
  canvas.addEventListener("pointermove", (event) => onChoose(nodeAt(event)));
  canvas.addEventListener("pointerleave", () => onChoose(undefined));
  new ResizeObserver(paintSoon).observe(canvas);
  onTheme(() => {
    colors = nodeColors(ring.members.map(({ id }) => id));
    paintSoon();
  });
}
