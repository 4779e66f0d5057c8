import { expect, test } from "vitest";
import { grouped, withRow } from "./record-result.ts";

test("a clean run replaces the row of its test, and nothing else", () => {
  const page = "# Found\n\n| Simulation | | | | |\n| Chaos | | | | |\nText\n";
  const judged = `${grouped(5_000)} clusters`;
  expect(withRow(page, { test: "Simulation", judged }, "abc1234", "2026-12-23")).toBe(
    "# Found\n\n| Simulation | abc1234 | 2026-12-23 | 5,000 clusters | none |\n| Chaos | | | | |\nText\n",
  );
  expect(() => withRow("nothing", { test: "Chaos", judged }, "abc1234", "2026-12-23")).toThrow('no row "Chaos"');
});
