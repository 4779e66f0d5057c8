// Adds and removes nodes, and changes the number of copies. Each form first shows what would move,
// and then a button that does it. All use the same dialog.

import { call, wordsOf } from "../api.js";
import { byId, bytes, count, el, plural, table } from "../format.js";

const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));
const form = byId("dialog-form");
/**
 * @typedef {{ id: string, address: string }} Member
 * @type {{ role: string, rf: number, nodes: Member[], startsNodes?: boolean }}
 */
let cluster = { role: "waiting", rf: 3, nodes: [] };

export function knowCluster(next) {
  cluster = next;
}

/** @param role `new` if the first node creates the cluster. */
export function knowRole(role) {
  cluster = { ...cluster, role };
}

/**
 * Shows the dialog. `close(result)` in a handler ends it. Returns undefined if it was cancelled.
 */
function show(content) {
  return new Promise((resolve) => {
    let result;
    const close = (value) => {
      result = value;
      dialog.close();
    };
    dialog.addEventListener("close", () => resolve(result), { once: true });
    form.onsubmit = (event) => event.preventDefault();
    form.replaceChildren(...content(close));
    if (!dialog.open) dialog.showModal();
  });
}

const title = (text) => el("h2", { id: "dialog-title" }, text);
const leave = (close, text = "Close") => el("button", { onclick: () => close() }, text);

/** Returns whether the user agreed. */
export async function confirm({ title: heading, text, warning = "", action, dangerous }) {
  const answer = await show((close) => [
    title(heading),
    el("p", text),
    ...(warning ? [el("p.banner", warning)] : []),
    el(
      "div.buttons",
      leave(close, "Back"),
      el(`button.${dangerous ? "danger" : "primary"}`, { onclick: () => close(true) }, action),
    ),
  ]);
  return answer === true;
}

export async function say(heading, text) {
  await show((close) => [title(heading), el("p", text), el("div.buttons", leave(close))]);
}

export function startManage() {
  byId("add-button").addEventListener("click", () => void addNode());
  byId("copies-button").addEventListener("click", () => void setCopies());
}

function field(label, props, hint) {
  const id = `field-${props.name}`;
  return el(
    "div.field",
    el("label", { for: id }, label),
    el("input", { id, autocomplete: "off", spellcheck: false, ...props }),
    hint && el("p.muted.small", hint),
  );
}

/** A form that first shows a plan, and then a button that executes it. */
async function planned({ heading, fields, read, send }) {
  await show((close) => {
    const problem = el("p.bad-text", { role: "alert" });
    const plan = el("div.plan", { "aria-live": "polite" });
    const go = el("button.primary", { type: "submit" }, "Show the plan");
    let agreed;
    const again = () => {
      agreed = undefined;
      plan.replaceChildren();
      problem.textContent = "";
      go.textContent = "Show the plan";
    };
    for (const input of fields.flatMap((one) => [...one.querySelectorAll("input")]))
      input.addEventListener("input", again);
    form.onsubmit = async (event) => {
      event.preventDefault();
      go.disabled = true;
      try {
        const change = read();
        if (agreed !== undefined) {
          await send(change);
          return close(true);
        }
        plan.replaceChildren(...(await planOf(change)));
        agreed = change;
        go.textContent = heading;
      } catch (error) {
        again();
        problem.textContent = wordsOf(error);
      } finally {
        go.disabled = false;
      }
    };
    return [title(heading), ...fields, plan, problem, el("div.buttons", leave(close, "Back"), go)];
  });
}

async function planOf(change) {
  if (cluster.role === "new") return [el("p", "The first node makes the cluster: nothing has to move.")];
  const plan = await call("POST", "/admin/plan", change);
  const { slots, copiesBefore, copiesAfter } = plan;
  const after = plural(copiesAfter, "copy", "copies");
  const rows = plan.nodes.map(({ id, slotsBefore, slotsAfter, keysIn, keysOut, bytesIn, bytesOut }) => [
    id,
    `${count(slotsBefore)} → ${count(slotsAfter)}`,
    `+${count(keysIn)} −${count(keysOut)}`,
    `+${bytes(bytesIn)} −${bytes(bytesOut)}`,
  ]);
  return [
    el(
      "p",
      el("b", slots === 0 ? "Nothing has to move." : `${plural(slots, "slot")} would change hands`),
      ` ${plural(plan.keys, "key")}, ${bytes(plan.bytes)} · ${copiesBefore === copiesAfter ? "" : `${copiesBefore} → `}${after}`,
    ),
    table("The plan, by node", ["Node", "Slots", "Keys", "Bytes"], rows, ".number"),
    ...plan.notes.map((text) => el("p.small.warn-text", text)),
  ];
}

const valueOf = (name) => /** @type {HTMLInputElement} */ (byId(`field-${name}`)).value.trim();

export async function addNode() {
  const address = freeAddress();
  await planned({
    heading: "Add node",
    fields: [
      ...(cluster.startsNodes ? [startHere()] : []),
      field("Name", { name: "id", required: true, maxLength: 64, value: freeName() }),
      field(
        "Address",
        { name: "address", required: true, placeholder: "127.0.0.1:5001", value: address },
        `Where its process listens. Start one with ./node_server ${address.split(":").at(-1) || "5001"}.`,
      ),
      field(
        "Weight",
        { name: "weight", type: "number", min: 1, max: 100, value: "1" },
        "Its share of the slots, relative to the other nodes’ weights.",
      ),
    ],
    read: () => ({
      change: "addnode",
      id: valueOf("id"),
      address: valueOf("address"),
      weight: Number(valueOf("weight") || 1),
    }),
    send: ({ id, address, weight }) => call("POST", "/admin/nodes", { id, address, weight }),
  });
}

/** For a cluster of `./runtime up`: one click starts a node, which joins by itself. */
function startHere() {
  const problem = el("p.bad-text", { role: "alert" });
  const start = async ({ target }) => {
    target.disabled = true;
    try {
      await call("POST", "/console/nodes");
      dialog.close();
    } catch (error) {
      problem.textContent = wordsOf(error);
      target.disabled = false;
    }
  };
  return el(
    "div.field",
    el("button.primary", { onclick: start }, "Start a new node on this machine"),
    problem,
    el("p.muted.small", "Or add one that runs already:"),
  );
}

/** The next port after those of the nodes, if all of them are on one machine. */
function freeAddress() {
  const places = cluster.nodes.map(({ address }) => /^(.*):(\d+)$/.exec(address)?.slice(1) ?? []);
  const hosts = new Set(places.map(([host]) => host));
  return hosts.size === 1 ? `${[...hosts][0]}:${Math.max(...places.map(([, port]) => Number(port))) + 1}` : "";
}

/** The first of A, B, C, … that no node has. */
function freeName() {
  const taken = new Set(cluster.nodes.map(({ id }) => id));
  return "ABCDEFGHIJKLMNOPQRSTUVWXYZ".split("").find((letter) => !taken.has(letter)) ?? "";
}

export async function setCopies() {
  await planned({
    heading: "Set copies",
    fields: [
      field(
        "Copies of each key",
        { name: "replicas", type: "number", min: 1, max: 7, required: true, value: String(cluster.rf) },
        "A majority of them takes each write at level quorum.",
      ),
    ],
    read: () => ({ change: "setreplica", replicas: Number(valueOf("replicas")) }),
    send: ({ replicas }) => call("PUT", "/admin/replicas", { replicas }),
  });
}

export async function removeNode(id) {
  const force = el("input", { type: "checkbox", id: "field-force" });
  await planned({
    heading: `Remove node ${id}`,
    fields: [
      el("p", "Its slots move to the other nodes first; then it is dropped. This works for a dead node too."),
      el(
        "div.field.check",
        force,
        el("label", { for: "field-force" }, "Even where the only copy of a slot would be lost"),
      ),
    ],
    read: () => ({ change: "removenode", id, ...(force.checked && { force: true }) }),
    send: () => call("DELETE", `/admin/nodes/${encodeURIComponent(id)}${force.checked ? "?force=true" : ""}`),
  });
}
