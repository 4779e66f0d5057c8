// Reads an array of one dimension as `psql` prints it, such as {a,"b c",NULL}.
import { jsonIn } from "../../../shared/json.ts";
import { fitsNumber } from "../typed-json.ts";

const ELEMENT = /(?:"([^"\\]*(?:\\.[^"\\]*)*)"|([^\s"{},\\]+))(?:,|\}$)/gsy;

/** Its elements have no type. @returns the array as texts, and then as numbers if they all are */
export function postgresArraysIn(text: string): unknown[][] {
  if (text === "{}") return [[]];
  const matches = text.startsWith("{") ? [...text.slice(1).matchAll(ELEMENT)] : [];
  if (!matches.at(-1)?.[0].endsWith("}")) return [];
  const texts = matches.map(([, quoted = "", bare]) =>
    bare === "NULL" ? null : (bare ?? quoted.replace(/\\(.)/gs, "$1")),
  );
  const areNumbers = texts.every((one) => one === null || (typeof jsonIn(one) === "number" && fitsNumber(one)));
  return areNumbers ? [texts, texts.map((one) => one && Number(one))] : [texts];
}
