// Stands in for a registry. An image is a folder, which its pods see as /app.
import fs from "node:fs";
import path from "node:path";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/processes/release.ts";
import { copyImage } from "../image.ts";
import { blockWith } from "./manual.ts";
import { FOLDER } from "./shell.ts";

export interface Image {
  readonly folder: string;
  /** For a container that names none. */
  readonly command?: readonly string[];
}

export const OLD_RELEASE = PREVIOUS_RELEASE;
/** As the manifests of that release name it. */
export const OLD_IMAGE = "holdfast:0.11.0";
/** Two tags of this version, so that there is something to update. */
export const NEW_IMAGE = "registry.example/holdfast:new";
export const NEWER_IMAGE = "registry.example/holdfast:newer";
/** The registry lacks it. */
export const BROKEN_IMAGE = "registry.example/holdfast:misspelt";

export function buildImages(): ReadonlyMap<string, Image> {
  const release = buildRelease(OLD_RELEASE);
  fs.chmodSync(release, 0o755);
  const current = path.join(FOLDER, "image");
  copyImage(current);
  const application = `${blockWith("import { connect }")}await kv.put("greeting", "hello");\n`;
  fs.writeFileSync(path.join(current, "shop.mjs"), application);
  return new Map([
    [OLD_IMAGE, { folder: release }],
    [NEW_IMAGE, { folder: current }],
    [NEWER_IMAGE, { folder: current }],
    ["registry.example/shop:1", { folder: current, command: ["node", "/app/shop.mjs"] }],
  ]);
}
