// Parses lines with the `ndjson` package, for the coordinator and the storage node. The client
// library uses `parseJson` in line-reader.ts instead.

import type { Transform } from "node:stream";
import { parse } from "ndjson";
import { assert } from "../assert.ts";
import type { OpenParser } from "./line-reader.ts";

export const ndjsonParser: OpenParser = (lineBytesMax, on) => {
  // It gets strings, so there is nothing to decode. `maxLength` is never reached, since it only
  // gets complete lines. It is there in case of a bug.
  const options = { strict: true, maxLength: lineBytesMax, decodeStrings: false };
  // Split at "\n" only. By default it also searches for "\r", which takes 3 % of a node's CPU.
  const parser: Transform = Object.assign(parse(options), { matcher: "\n" });
  parser.on("data", on.message);
  parser.on("error", on.bad);
  return (lines) => {
    parser.write(lines);
    assert(parser.writableLength === 0 && parser.readableLength === 0, "ndjson parses synchronously");
  };
};
