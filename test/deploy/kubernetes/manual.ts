// Takes the commands and examples from deploy/README.md, so that the test does what it says.
import fs from "node:fs";
import path from "node:path";
import { examplesOf } from "../../docs/terminal.ts";
import { FOLDER, ROOT, sh } from "./shell.ts";

const PAGE = "deploy/README.md#kubernetes";
const BLOCKS = examplesOf(PAGE);

/** The first code block that contains this text. */
export function blockWith(text: string): string {
  const block = BLOCKS.find((candidate) => candidate.text.includes(text));
  if (block === undefined) throw new Error(`${PAGE} has no code block with "${text}"`);
  return block.text;
}

/** Runs the first code block that contains this text. */
export async function follow(text: string): ReturnType<typeof sh> {
  return await withHoldfast(blockWith(text));
}

/** Runs a script that may call the manual's function `holdfast`. */
export async function withHoldfast(script: string): ReturnType<typeof sh> {
  return await sh(blockWith("exec holdfast-coordinator-0") + script);
}

/** Copies deploy/kubernetes/ to the operator's folder, and writes the image into the manifest. */
export function checkOut(image: string): void {
  const folder = path.join(FOLDER, "deploy/kubernetes");
  fs.cpSync(path.join(ROOT, "deploy/kubernetes"), folder, { recursive: true });
  const manifest = path.join(folder, "holdfast.yaml");
  fs.writeFileSync(manifest, fs.readFileSync(manifest, "utf8").replaceAll(/image: .*/g, `image: ${image}`));
}
