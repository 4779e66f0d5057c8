import { expect, test } from "vitest";
import { Links } from "../../../../coordinator/core/replicas/links.ts";
import { Timers } from "../../../../shared/timers.ts";

const FENCED = { status: "error", code: "FENCED", message: "epoch 1 is over", fence: 7 };

test.each([
  ["a line", { id: 1, ...FENCED }],
  ["the only operation of a line", { id: 1, status: "ok", results: [FENCED] }],
])(
  "C4: a node that refuses %s because of a higher epoch ends the leadership, before anybody gets the answer",
  (_, answer) => {
    const links = new Links(new Timers(0), () => undefined);
    const events: string[] = [];
    links.onFenced = (epoch) => void events.push(`epoch ${epoch}`);
    links.to("a:1");
    links.up("a:1", "control");
    links
      .to("a:1")
      .call({ op: "ping" }, 1_000)
      .whenDone(() => void events.push("answer"));
    links.received("a:1", answer);
    expect(events).toEqual(["epoch 7", "answer"]);
    links.received("a:1", { id: 2, status: "error", code: "NOT_OWNER", message: "" });
    expect(events).toHaveLength(2);
  },
);

test("a borrowed link is closed by its release, unless it is in use", () => {
  const closed: string[] = [];
  const links = new Links(new Timers(60_000), ({ type, address }) => void (type === "hangUp" && closed.push(address)));
  links.borrow("probed:1");
  links.borrow("used:1");
  links.to("used:1");
  links.closeAllExcept(new Set());
  expect(closed).toEqual([]);
  links.release("probed:1");
  links.release("used:1");
  expect(closed).toEqual(["probed:1"]);
});
