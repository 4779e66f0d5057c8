// The form above the table: an index, a value for each of its `by` fields, an order and a tenant.
import { el } from "../format.js";
import { tenantSuggestions } from "./tenants.js";

/**
 * @typedef {import("./place.js").Place} Place
 * @typedef {{ name: string, unique: boolean, ready: boolean, by: string[], sort: string[] }} Index
 */

/**
 * @param {Place} place
 * @param {Index[]} indexes
 * @param {(place: Place) => void} go
 */
export function queryForm(place, indexes, go) {
  const chosen = indexes.find(({ name }) => name === place.index);
  const index = el(
    "select",
    { id: "records-index", onchange: () => go({ ...typed(), values: [], reverse: false }) },
    el("option", { value: "" }, "All records"),
    ...indexes.map((one) => el("option", { value: one.name, selected: one === chosen }, titleOf(one))),
  );
  const fields = chosen?.by ?? [];
  const values = fields.map((_, at) => textInput(`records-value-${at}`, place.values[at]));
  const order = el(
    "select",
    { id: "records-order", onchange: () => go(typed()) },
    el("option", "Ascending"),
    el("option", { selected: place.reverse }, "Descending"),
  );
  const tenant = textInput("records-tenant", place.tenant, "none");
  tenant.setAttribute("list", tenantSuggestions.id);
  const typed = () => ({
    collection: place.collection,
    tenant: tenant.value,
    index: index.value,
    values: values.map((input) => input.value),
    reverse: order.value === "Descending",
  });
  const onsubmit = (event) => {
    event.preventDefault();
    go(typed());
  };
  return el(
    "form.records-query",
    { onsubmit },
    labelled("index", "Index", index),
    ...fields.map((field, at) => labelled("value", field, values[at])),
    chosen?.unique === false && labelled("order", "Order", order),
    labelled("tenant", "Tenant", tenant),
    el("button.primary", { type: "submit", id: "records-show" }, "Show"),
  );
}

/** @param {Index} index */
function titleOf({ name, unique, ready, sort }) {
  if (!ready) return `${name} (not built)`;
  return `${name} (${unique ? "unique" : `sorted by ${sort.join(", ") || "id"}`})`;
}

function textInput(id, value = "", placeholder = "") {
  return el("input", { id, value, placeholder, autocomplete: "off", autocapitalize: "off", spellcheck: false });
}

function labelled(kind, text, control) {
  return el(`div.field.query-${kind}`, el("label", { for: control.id }, text), control);
}
