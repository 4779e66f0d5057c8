// Makes the packages that the machines install. That needs npm's registry, so it runs before the
// scenario, which has no route out.
import fs from "node:fs";
import path from "node:path";
import { ROOT } from "../../docs/terminal.ts";
import { PREVIOUS_RELEASE } from "../../support/processes/release.ts";
import { blockWith } from "../services.ts";
import { locally, rig } from "./machines.ts";

/** It stays beside the machines' image, for later runs. */
const PREVIOUS_CLONE = path.join(process.env["HOLDFAST_SYSTEMD"] ?? "", `release-${PREVIOUS_RELEASE}`);

export interface Package {
  /** In the folder /share of each machine. */
  readonly file: string;
  readonly version: string;
}

export const previousPackage = (): Package => packageOf(PREVIOUS_CLONE);
export const currentPackage = (): Package => packageOf(ROOT);

/** @param folder For temporary files. */
export async function sharePackages(folder: string): Promise<void> {
  fs.mkdirSync(PREVIOUS_CLONE, { recursive: true });
  if (!fs.readdirSync(PREVIOUS_CLONE).some((name) => name.endsWith(".tgz")))
    await locally(PREVIOUS_CLONE, `git -C "${ROOT}" archive ${PREVIOUS_RELEASE} | tar -x\n${blockWith("npm pack")}`);
  await rig("share", path.join(PREVIOUS_CLONE, previousPackage().file));
  await locally(ROOT, `npm pack --silent --pack-destination "${folder}"`);
  await rig("share", path.join(folder, currentPackage().file));
}

function packageOf(clone: string): Package {
  const manifest = fs.readFileSync(path.join(clone, "package.json"), "utf8");
  const { version } = JSON.parse(manifest) as { readonly version: string };
  return { file: `holdfast-${version}.tgz`, version };
}
