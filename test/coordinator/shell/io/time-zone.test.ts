// A local time after `restore --at` is the one that the program `date` shows.
import { execFileSync } from "node:child_process";
import { afterEach, expect, test, vi } from "vitest";
import { parseRestoreTime } from "../../../../coordinator/shell/io/moment.ts";

const NOW = Date.parse("2026-12-22T13:15:30Z");
const WINTER_AND_SUMMER = [Date.parse("2026-01-15T12:00Z"), Date.parse("2026-07-15T12:00Z")];
const BERLIN_RULE = "CET-1CEST,M3.5.0,M10.5.0/3";

afterEach(() => void vi.unstubAllEnvs());

function printedByDate(time: number): string {
  const seconds = time / 1_000;
  const when = process.platform === "linux" ? ["-d", `@${seconds}`] : ["-r", String(seconds)];
  return execFileSync("date", [...when, "+%F %T"], { encoding: "utf8" });
}

test.each([
  undefined,
  "",
  ":/etc/localtime",
  ":/usr/share/zoneinfo/Europe/Berlin",
  "/usr/share/zoneinfo/America/New_York",
  BERLIN_RULE,
  "CET-1CEST",
  "<+03>-3",
  "NST3:30",
  "UTC-8",
])("a time that date prints with TZ=%s is read as that time", (zone) => {
  vi.stubEnv("TZ", zone);
  for (const at of WINTER_AND_SUMMER) expect(parseRestoreTime(printedByDate(at), NOW)).toEqual({ at });
});

test("a rule also decides about a repeated hour, and about an ambiguous name", () => {
  vi.stubEnv("TZ", BERLIN_RULE);
  expect(parseRestoreTime("2026-10-25 02:30", NOW).note).toContain("first (+02:00). For the second, add +01:00");
  vi.stubEnv("TZ", "IST-5:30");
  expect(parseRestoreTime("Wed Jul  1 12:00:00 IST 2026", NOW)).toEqual({ at: Date.parse("2026-07-01T06:30Z") });
});

test.each([
  ["Asia/Tokyo", "TZDIR"],
  [":Asia/Tokyo", "TZDIR"],
  ["JST-9", "PATH"],
])("TZ=%s works if there is nothing in %s", (zone, variable) => {
  vi.stubEnv(variable, "/nonexistent");
  vi.stubEnv("TZ", zone);
  expect(parseRestoreTime("2026-07-01 12:00", NOW)).toEqual({ at: Date.parse("2026-07-01T03:00Z") });
});
