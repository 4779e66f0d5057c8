// The banner above the cards, and the pill that says whether the page is live.
import { byId, el, setText } from "./format.js";

const banner = byId("banner");

/** @param problems Sentences. Without any, the banner disappears. */
export function showBanner(problems, tone = "warn", ...more) {
  const text = problems.join(" ");
  banner.hidden = text === "";
  banner.className = `banner ${tone}`;
  const shown = [text, ...more.map(({ textContent }) => textContent)].join(" ");
  if (banner.dataset.text === shown) return;
  banner.dataset.text = shown;
  banner.replaceChildren(el("span", text), ...more);
}

/** @param kind `live`, `lost`, `leaving` or `leaderless` */
export function showPill(kind, text) {
  setText("link-text", text);
  byId("link").className = `pill ${kind}`;
}
