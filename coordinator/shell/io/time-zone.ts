// The offset of this machine's time zone, as the operator sees it in `date`.
//
// Node.js does not read zone files or POSIX rules, but guesses the zone's name. It is hours off with
// `TZ=:/etc/localtime`, with `TZ=CET-1CEST`, and in a container that mounts the host's
// /etc/localtime. So `date` decides, unless TZ has a name: Node.js knows those even where no zone
// files are installed.
import { spawnSync } from "node:child_process";
import { IS_WINDOWS } from "../../../shared/process/windows.ts";

const MINUTE_MS = 60_000;

/** How many ms local time is ahead of UTC. @param time In ms since 1970. */
export function localOffsetAt(time: number): number {
  const printed = IS_WINDOWS || isZoneName(process.env["TZ"] ?? "") ? undefined : offsetFromDate(time);
  return printed ?? -new Date(time).getTimezoneOffset() * MINUTE_MS;
}

/** Parses `+01`, `+0100` or `+01:00` into ms. Undefined for any other text. */
export function parseOffset(text: string): number | undefined {
  const [, sign, hours, minutes = "0"] = /^([+-])([01]\d|2[0-3]):?([0-5]\d)?$/.exec(text) ?? [];
  return sign === undefined ? undefined : Number(`${sign}1`) * (Number(hours) * 60 + Number(minutes)) * MINUTE_MS;
}

function isZoneName(zone: string): boolean {
  try {
    Intl.DateTimeFormat("en", { timeZone: zone.replace(/^:?(?:posix\/|right\/)?/, "") });
    return true;
  } catch {
    return false;
  }
}

/** Undefined if there is no such program, or if it does not take this time. */
function offsetFromDate(time: number): number | undefined {
  const seconds = Math.floor(time / 1_000);
  const when = process.platform === "linux" ? ["-d", `@${seconds}`] : ["-r", String(seconds)];
  const { status, stdout } = spawnSync("date", [...when, "+%z"], { encoding: "utf8" });
  return status === 0 ? parseOffset(stdout.trim()) : undefined;
}
