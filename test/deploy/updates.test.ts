// Runs the manual's updates for systemd and Compose, on real processes of the previous release.
// Scripts stand in for `systemctl` and `docker`: they print which process this test has to restart.
import fs from "node:fs";
import path from "node:path";
import { afterEach, describe, expect, test } from "vitest";
import { ROOT, Terminal } from "../docs/terminal.ts";
import { Authority } from "../support/certificates.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { closeEverything, expectAllServed, expectKept, loadOn } from "../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../support/processes/release.ts";
import { blockWith } from "./services.ts";

const RECIPES = [
  {
    tool: "systemd",
    marker: "try-restart",
    processes: { "holdfast-node@5001": "A", "holdfast-coordinator": "first" },
    clients: ["holdfast-redis", "holdfast-follow"],
  },
  {
    tool: "Compose",
    marker: "compose build",
    processes: { "node-1": "A", "node-2": "B", "node-3": "C", "coordinator-2": "second", "coordinator-1": "first" },
    clients: ["redis", "prometheus"],
  },
];

const IS_ROOT = process.getuid?.() === 0;
/** Stands in for the group holdfast, and for its user. Only root may name a foreign one. */
const GROUP = IS_ROOT ? 54_321 : process.getgid?.();
const AS_SERVICE = IS_ROOT ? `setpriv --reuid ${GROUP} --regid ${GROUP} --clear-groups` : "";
const SECRETS = ["token", "ca.pem", "cert.pem", "key.pem"];

/** Writes the command `update`. Like a reader's shell, it has no `set -e`. */
function install(terminal: Terminal, recipe: string, restart: string): void {
  const secrets = path.join(terminal.folder, "etc");
  fs.chmodSync(terminal.folder, 0o755);
  fs.mkdirSync(secrets, { mode: 0o700 });
  for (const name of [...SECRETS, "ca.key"]) fs.writeFileSync(path.join(secrets, name), "", { mode: 0o600 });
  terminal.writeCommand(
    "bin/update",
    recipe.replaceAll("/etc/holdfast", secrets).replace("chgrp holdfast", `chgrp ${GROUP}`),
  );
  terminal.writeCommand("bin/restart", `echo "restart $1"; ${restart}`);
  for (const name of ["npm", "cp"]) terminal.writeCommand(`bin/${name}`, "");
  terminal.writeCommand("bin/runuser", `[ "$1 $2 $3" = "-u holdfast --" ] && shift 3 && ${AS_SERVICE} "$@"`);
  terminal.writeCommand("bin/systemctl", '[ "$1" = daemon-reload ] || restart "$2"');
  terminal.writeCommand(
    "bin/docker",
    `case $4 in
      build) ;;
      run) while [ "$1" != runtime ]; do shift; done; shift; holdfast "$@" ;;
      up) shift $(($# - 1)); restart "$1" ;;
      *) exit 2 ;;
    esac`,
  );
}

afterEach(() => closeEverything());

describe.each(RECIPES)("the update for $tool", ({ marker, processes, clients }) => {
  test.skipIf(!hasReleases())("restarts one process at a time, and fails no request", async () => {
    await using terminal = await Terminal.open();
    const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), coordinators: 2 });
    const load = await loadOn(cluster, { ...PATIENT, clients: 1, thinkMs: 20 });
    const addresses = cluster.addresses.join();
    const recipe = blockWith(marker).replace("coordinator-1:7401,coordinator-2:7401", addresses);
    install(terminal, `export HOLDFAST_CONNECT=${addresses}\n${recipe}`, 'until [ -e "$1" ]; do sleep 0.1; done');
    const release = (service: string): void => fs.writeFileSync(path.join(terminal.folder, service), "");
    clients.forEach(release);
    cluster.build = undefined; // ours

    const update = terminal.start("sh -c 'update && echo complete'");
    for (const [service, name] of Object.entries(processes)) {
      await until(`the turn of ${service}`, () => update.printed().endsWith(`restart ${service}\n`));
      const isNode = cluster.nodeIds.includes(name);
      await (isNode ? cluster.kill(name, "SIGTERM") : cluster.killCoordinator(name, "SIGTERM"));
      release(service); // both tools return before the new process listens
      await load.progress(50);
      expect(update.printed().trimEnd().split("\n").at(-1)).toBe(`restart ${service}`);
      await (isNode ? cluster.startNode(name) : cluster.startCoordinator(name));
    }
    await until("the end of the update", () => update.printed().endsWith("complete\n"));
    expect(update.printed().match(/(?<=^restart ).*/gm)).toEqual([...Object.keys(processes), ...clients]);
    expectAllServed(await load.stop());
    await expectKept(load);
  });

  test.each([
    ["a wait", "touch broken"],
    ["a restart", "exit 3"],
  ])("stops with an error if %s fails", async (_step, restart) => {
    await using terminal = await Terminal.open();
    install(terminal, blockWith(marker), restart);
    terminal.writeCommand("bin/holdfast", "[ ! -e broken ] || exit 3");
    expect(await terminal.shell("update || echo status $?")).toBe(`restart ${Object.keys(processes)[0]}\nstatus 3\n`);
  });
});

test("the update for systemd lets the group read the secrets before it installs the units", async () => {
  await using terminal = await Terminal.open();
  install(terminal, blockWith("try-restart"), "");
  terminal.writeCommand("bin/cp", `cd etc; stat -c '%a %g' . ${SECRETS.join(" ")}; stat -c %a ca.key; exit 1`);
  expect(await terminal.shell("! update")).toBe(`750 ${GROUP}\n${`640 ${GROUP}\n`.repeat(SECRETS.length)}600\n`);
  expect(await terminal.shell("rm etc/key.pem; ! update")).toBe("");
});

test.skipIf(!IS_ROOT).each(["read-token", ...SECRETS])(
  "the update for systemd installs nothing if %s links into a closed folder (skipped without root)",
  async (name) => {
    await using terminal = await Terminal.open();
    install(terminal, blockWith("try-restart"), "");
    terminal.writeCommand("bin/npm", "echo installed; exit 1");
    await terminal.shell(`mkdir -m 700 closed; echo secret > closed/file; ln -sf ../closed/file etc/${name}`);
    expect(await terminal.shell("! update 2>&1")).toMatch(new RegExp(`^The user .* cannot read \\S+/${name}\\. .*\n$`));
    expect(await terminal.shell("chmod 755 closed; ! update 2>&1")).toBe("installed\n");
  },
);

test("with the variables for systemd, a command waits for a cluster with a token and TLS", async () => {
  await using terminal = await Terminal.open();
  using authority = new Authority();
  const { ca, cert, key } = authority.issue();
  await terminal.shell(`cp ${ca} ca.pem; cp ${cert} cert.pem; cp ${key} key.pem; echo token-of-this-cluster > token`);
  await terminal.shell("holdfast up --detach --token-file token --tls-ca ca.pem --tls-cert cert.pem --tls-key key.pem");
  const defined = blockWith("export HOLDFAST_SECRETS")
    .replace(/^(?!.*profile\.d).*/gm, "")
    .replaceAll("/etc/profile.d", terminal.folder)
    .replaceAll("/etc/holdfast", terminal.folder)
    .replaceAll(/db\d\.example/g, "127.0.0.1");
  expect(await terminal.shell(`${terminal.withOwnPorts(defined)}holdfast status --wait`)).toContain("may stop now");
});

test("at a reboot, systemd stops the coordinator before the node", () => {
  const [unit] = fs.readFileSync(path.join(ROOT, "deploy/systemd/holdfast-node@.service"), "utf8").split("[Service]");
  expect(unit).toMatch(/^Before=holdfast-coordinator\.service$/m);
});
