// The time after `restore --at`, and durations.
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { parseRestoreTime } from "../../../../coordinator/shell/io/moment.ts";
import { parseDuration } from "../../../../coordinator/shell/parse.ts";

const NOW = Date.parse("2026-12-22T13:15:30Z");

beforeAll(() => void vi.stubEnv("TZ", "Europe/Berlin"));
afterAll(() => void vi.unstubAllEnvs());

const utc = (text: string) => new Date(parseRestoreTime(text, NOW).at).toISOString();

test.each([
  "10m ago",
  "10 minutes ago",
  "2026-12-22 14:05:30",
  "2026-12-22T13:05:30Z",
  "2026-12-22T14:05:30+01:00",
  "2026-12-22T14:05:30,000999999+01:00",
  "2026-12-22 18:35:30+0530",
  "2026-12-22 14:05:30.000123+01",
  "2026-12-22 09:35:30-03:30",
  "2026-12-22 13:05:30.000 UTC",
  "Tue Dec 22 14:05:30 CET 2026",
  "Tue Dec 22 02:05:30 PM CET 2026",
  "Tue Dec 22 16:05:30 +03 2026",
  "Tue Dec 22 14:05:30 2026",
  "Tue Dec 22 08:05:30 2026 EST",
  "Tue 22 Dec 13:05:30 GMT 2026",
  "Tue 22 Dec 2026 01:05:30 PM UTC",
  "Tue, 22 Dec 2026 14:05:30 +0100",
  "@1797944730",
  "1797944730",
  "2026-12-22T13-05-30.000Z",
  "backups/2026-12-22T13-05-30.000Z-changes.ndjson",
])("%s is a time", (text) => {
  expect(utc(text)).toBe("2026-12-22T13:05:30.000Z");
});

test("the edges of days, and now", () => {
  expect(utc("Tue Dec  1 12:00:00 AM UTC 2026")).toBe("2026-12-01T00:00:00.000Z");
  expect(utc("Tue Dec  1 12:00:00 PM UTC 2026")).toBe("2026-12-01T12:00:00.000Z");
  expect(utc("2028-02-29T24:00Z")).toBe("2028-03-01T00:00:00.000Z");
  expect(parseRestoreTime("now", NOW)).toEqual({ at: Infinity });
});

test.each([
  ["2026-11-31 10:00", "no such day"],
  ["2026-02-29T10:00Z", "no such day"],
  ["2026-13-01 10:00", "no such day"],
  ["2026-12-22 24:01", "no such time"],
  ["2026-12-22 10:60", "no such time"],
  ["2026-12-22 14:05 PM", "no such time"],
  ["Mon Dec 22 14:05:30 CET 2026", "another day of the week"],
  ["2026-03-29 02:30", "the clocks were set forward"],
  ["2026-12-22 14:05 CST", "CST is ambiguous"],
  ["2026-12-22 14:05 XYZ", "XYZ is not known"],
  ["2026-12-22 14:05+25:00", "not known"],
  ["2026-12-22", "is not a time"],
  ["2026122214", "looks like a date, and as seconds since 1970 it is in 2034"],
  ["2026122214.05", "looks like a date"],
  ["2612221405", "looks like a date"],
  ["yesterday", "is not a time"],
  ["10M ago", "not a duration"],
  ["", "the time is missing"],
])("%s is refused", (text, reason) => {
  expect(() => parseRestoreTime(text, NOW)).toThrow(reason);
});

test("digits that resemble a date are seconds after an @, and when that time has come", () => {
  expect(utc("@2026122214")).toBe("2034-03-16T11:43:34.000Z");
  expect(parseRestoreTime("2026122214", Date.parse("2034-03-17")).at).toBe(2_026_122_214_000);
  expect(parseRestoreTime("9999999999", NOW).at).toBe(9_999_999_999_000);
});

test("of an hour that occurs twice, the first is taken, and the note says how to get the second", () => {
  expect(utc("2026-10-25 02:30")).toBe("2026-10-25T00:30:00.000Z");
  expect(parseRestoreTime("2026-10-25 02:30", NOW).note).toContain("first (+02:00). For the second, add +01:00");
  expect(parseRestoreTime("2026-10-25 02:30 +01:00", NOW)).toEqual({ at: Date.parse("2026-10-25T01:30Z") });
  expect(parseRestoreTime("2026-10-25 03:00", NOW).note).toBeUndefined();
});

test.each([
  ["4w", 2_419_200_000],
  ["1h30m", 5_400_000],
  ["30 days", 2_592_000_000],
  ["1 hour 30 min", 5_400_000],
  ["1m1ms", 60_001],
  ["0h5s", 5_000],
  ["1.5h", 5_400_000],
  ["1.1 s", 1_100],
  ["0.0015s", 2],
  ["24H", 86_400_000],
  ["1H30M", 5_400_000],
  ["5 Min", 300_000],
  ["500MS", 500],
])("%s is a duration", (text, ms) => {
  expect(parseDuration(text, Infinity)).toBe(ms);
});

test.each(["1h30", "30m1h", "1m1m", "1M", "1.5 M", "1,5h", "1.h", "1.2.3s", "0.1ms", "1 month", "h", "", "0w"])(
  "%s is no duration",
  (text) => {
    expect(() => parseDuration(text, Infinity)).toThrow("duration");
  },
);
