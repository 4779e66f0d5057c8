// The limit on the streams that one client works on at a time.
import { expect, test } from "vitest";
import { Pacer } from "../../../shared/client/streams/pacer.ts";

test("work waits for its turn, but no longer than its caller would", async () => {
  const pacer = new Pacer();
  const started: string[] = [];
  let release = (): void => {};
  const running = pacer.run(1_000, 60_000, () => new Promise<void>((resolve) => (release = resolve)));
  const patient = pacer.run(1, 600_000, async () => started.push("patient"));
  await pacer.run(1, 1, async () => started.push("hasty"));
  expect(started).toEqual(["hasty"]);
  release();
  await Promise.all([running, patient]);
  expect(started).toEqual(["hasty", "patient"]);
});
