// The list of elections, node failures and operations, newest first. It also shows when this page
// loses its connection.

import { byId, clock, el } from "../format.js";

const SHOWN_MAX = 100;
const list = byId("events");
let events = [];

/** @param more `{at, about, text, tone}`. May include known events. */
export function showEvents(more) {
  const known = new Set(events.map(nameOf));
  const news = more.filter((event) => !known.has(nameOf(event)));
  if (news.length === 0 && events.length > 0) return;
  events = [...events, ...news].sort((a, b) => b.at - a.at).slice(0, SHOWN_MAX);
  list.replaceChildren(...(events.length === 0 ? [el("li.muted", "Nothing has happened yet.")] : events.map(itemOf)));
}

export function note(text, tone) {
  showEvents([{ at: Date.now(), about: "page", text, tone }]);
}

const nameOf = ({ at, text }) => `${at} ${text}`;

function itemOf({ at, about, text, tone = "neutral" }) {
  return el(
    `li.event.${about}.${tone}`,
    el("span.dot", { "aria-hidden": "true" }),
    el("time.mono", { dateTime: new Date(at).toISOString() }, clock(at)),
    el("span", text.charAt(0).toUpperCase() + text.slice(1)),
  );
}
