// Slow operations: the latest that took more than 100 ms, and what they waited for.
import { byId, clock, el, keyText, latency } from "../format.js";

export function showSlow({ at, slow }) {
  byId("slow-card").hidden = slow.length === 0;
  byId("slow").replaceChildren(...slow.map((operation) => rowOf(operation, at)));
}

function rowOf({ op, key, result, totalMs, queuedMs, replicasMs, slowest = [], agoMs, app, name }, at) {
  const client = [app, name].filter((text) => text !== undefined).map(keyText);
  const when = `${op}${client.length === 0 ? "" : ` by ${client.join(", ")}`} at ${clock(at - agoMs)}${result === "ok" ? "" : `, ${result}`}`;
  return el(
    "tr",
    el(
      "th",
      { scope: "row", title: key },
      el(
        "span.slow-key",
        key === "" ? el("span", "all keys") : el("span.mono", keyText(key)),
        el("span.muted.small", when),
      ),
    ),
    el("td.number", latency(totalMs)),
    el("td.number.narrow-gone", latency(queuedMs)),
    el("td.number.narrow-gone", latency(replicasMs)),
    el("td", slowest.join(", ") || (queuedMs > replicasMs ? "queue" : "–")),
  );
}
