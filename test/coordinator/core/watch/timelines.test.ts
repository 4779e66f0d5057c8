// Which cursors a leader trusts, at each boundary (W4, W7, W12).
import { expect, test } from "vitest";
import {
  canResume,
  coversLostWrites,
  isForgotten,
  isOnLostTimeline,
  withNewTimeline,
} from "../../../../coordinator/core/watch/timelines.ts";
import type { ClusterState } from "../../../../shared/model/cluster-state.ts";
import type { OwnerId, Version } from "../../../../shared/model/record.ts";

const ONLY_COPY = { members: [{}], voters: [{}], purged: [2, 5] } as unknown as ClusterState;
const cursorOf = (fields: object) => fields as Parameters<typeof isForgotten>[1];
const nameOf = (epoch: number): string => String(epoch).padStart(8, "0");

test("a cursor resumes from the newest purged version on", () => {
  const cursors: (Version | undefined)[] = [undefined, [1, 9], [2, 4], [2, 5], [3, 0]];
  expect(cursors.map((since) => canResume({ state: ONLY_COPY }, since))).toEqual([false, false, false, true, true]);
});

test("the state vouches for the timelines of exactly the last 100 elections", () => {
  let state = ONLY_COPY;
  for (let epoch = 2; epoch <= 110; epoch++) state = withNewTimeline(state, epoch, `${nameOf(epoch)}-0` as OwnerId);
  const verdicts = [10, 11, 110, 111].map((epoch) => {
    const version: Version = [epoch, 1];
    const isLost = (timeline: string): boolean => isOnLostTimeline(state, cursorOf({ version, timeline }));
    return {
      isForgotten: isForgotten(state, cursorOf({ version })),
      own: isLost(nameOf(epoch)),
      other: isLost("another"),
    };
  });
  expect(verdicts).toEqual([
    { isForgotten: true, own: false, other: false },
    { isForgotten: false, own: false, other: true },
    { isForgotten: false, own: false, other: true },
    { isForgotten: false, own: true, other: true },
  ]);
});

test.each<[string, Version, number]>([
  ["its newest write", [2, 8], 8],
  ["the last purge, which may have removed that write", [2, 3], 5],
])("a cursor of an only copy covers lost writes if it is beyond %s", (_what, inherited, kept) => {
  const state = withNewTimeline(ONLY_COPY, 3, "owner" as OwnerId, inherited);
  const isLost = (epoch: number, newest: number): boolean =>
    coversLostWrites(state, cursorOf({ version: [epoch, 1], newest }));
  expect([isLost(2, kept), isLost(2, kept + 1), isLost(3, 99)]).toEqual([false, true, false]);
});
