// A page of records as a table (see Row in ../../records/rows.ts). The rows are one stop for the
// Tab key, and the arrow keys move between them.
import { el, escaped, keyText } from "../format.js";

/** Generated ids begin with their time, so the end tells them apart. */
const UUID = /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/;
const STEPS = { ArrowDown: 1, ArrowUp: -1, End: Infinity, Home: -Infinity };

/**
 * @param page The answer of the server.
 * @param {{ field: string, reverse: boolean } | undefined} order
 * @param {(key: string) => void} onOpen
 */
export function recordsTable({ columns, rows }, order, onOpen) {
  const head = (name, isNumber) => {
    const sorted = order?.field === name ? (order?.reverse ? "descending" : "ascending") : undefined;
    return el(isNumber ? "th.number" : "th", { scope: "col", "aria-sort": sorted }, keyText(name) || '""');
  };
  const numeric = columns.map((_, at) => rows.some(({ cells }) => cells?.[at]?.type === "number"));
  const rowOf = ({ key, id, cells }, at) => {
    const text = UUID.test(id) ? `…${id.slice(-8)}` : keyText(id) || '""';
    const button = el("button.record-id.mono", { title: id, "data-record": key, tabIndex: at === 0 ? 0 : -1 }, text);
    const onclick = ({ target }) => {
      if (target !== button && getSelection()?.type === "Range") return; // the user is copying text
      button.focus();
      onOpen(key);
    };
    const others = cells
      ? cells.map((cell, column) => el(numeric[column] ? "td.number" : "td", contentOf(cell)))
      : [el("td.bad-text", { colspan: Math.max(columns.length, 1) }, "Not a JSON object with this id")];
    return el("tr", { onclick }, el("th", { scope: "row" }, button), ...others);
  };
  const body = el("tbody", { onkeydown: move }, ...rows.map(rowOf));
  body.addEventListener("focusin", ({ target }) => {
    for (const button of body.querySelectorAll("button")) button.tabIndex = button === target ? 0 : -1;
  });
  return el(
    "table.records-table",
    { "aria-labelledby": "records-title" },
    el("thead", el("tr", head("id", false), ...columns.map((name, at) => head(name, numeric[at])))),
    body,
  );
}

function move(event) {
  const step = STEPS[event.key];
  if (step === undefined) return;
  event.preventDefault();
  const buttons = [...event.currentTarget.querySelectorAll("button")];
  buttons[Math.max(0, Math.min(buttons.indexOf(event.target) + step, buttons.length - 1))].focus();
}

/** @param cell Null if the record lacks the field. */
function contentOf(cell) {
  if (cell === null) return el("span.muted", { title: "No such field" }, "–");
  const { type, text, items } = cell;
  if (type === "boolean") return el(text === "true" ? "span.badge.up" : "span.badge", text);
  if (type === "number") return text;
  if (items) return el("div.cell", ...items.map((item) => el("span.tag", keyText(item))));
  if (type === "date")
    return el("span", { title: text }, text.slice(0, 10), el("span.muted.small", ` ${text.slice(11, 19)} UTC`));
  if (type !== "text" || text === "") return el("div.cell.mono.muted", escaped(text) || '""');
  return el("div.cell", { title: text }, keyText(text.replace(/\r?\n/g, "↵")));
}
