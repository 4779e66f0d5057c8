// Hosts on a bridge, which has no way out. Each is a network namespace with its own hosts file, and
// asks no DNS server. They share a user namespace, so this needs no root.
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";

const WITH_IP = { ...process.env, PATH: `${process.env["PATH"]}:/usr/sbin` };
/** A hosts file is overwritten in one step, so that no lookup finds it empty. */
const HOSTS_FILE_CHARS = 2_048;
/** No interface has it, so packets for it are lost without an error. */
const UNUSED_MAC = "02:00:00:00:00:01";

export class Network<Host extends string> implements AsyncDisposable {
  readonly #folder: string;
  readonly #hosts: readonly Host[];
  /** A namespace lasts as long as a process is in it. These end with their standard input. */
  readonly #keepers = new Map<Host | "bridge", ChildProcess>();

  constructor(folder: string, hosts: readonly Host[]) {
    this.#folder = folder;
    this.#hosts = hosts;
  }

  async create(): Promise<void> {
    fs.writeFileSync(path.join(this.#folder, "nsswitch.conf"), "hosts: files\n");
    fs.writeFileSync(path.join(this.#folder, "resolv.conf"), "nameserver 127.0.0.1\n");
    await this.#keep("bridge", ["unshare", "--map-root-user", "--net"], []);
    await this.#ip("bridge", "link add name hub up type bridge");
    await Promise.all(this.#hosts.map((host) => this.#add(host)));
  }

  ipOf(host: Host): string {
    return `10.0.0.${this.#hosts.indexOf(host) + 1}`;
  }

  /** A command that runs a program on this host. */
  enter(host: Host | "bridge"): string[] {
    const target = ["--target", String(this.#keepers.get(host)?.pid)];
    const files = host === "bridge" ? [] : ["--mount", "--wd"];
    return ["nsenter", ...target, "--user", "--preserve-credentials", "--net", ...files];
  }

  /** Sets all names that `viewer` can resolve. */
  setNames(viewer: Host, names: ReadonlyMap<string, Host>): void {
    const lines = [...names].map(([name, host]) => `${this.ipOf(host)} ${name}\n`);
    const text = `127.0.0.1 localhost\n${lines.join("")}`.padEnd(HOSTS_FILE_CHARS, "\n");
    fs.writeFileSync(path.join(this.#folder, `${viewer}.hosts`), text, { flag: "r+" });
  }

  /** Drops all packets between two hosts, as a firewall does. */
  async cut(a: Host, b: Host): Promise<void> {
    await this.#ip(a, `neighbour replace ${this.ipOf(b)} dev eth0 lladdr ${UNUSED_MAC}`);
    await this.#ip(b, `neighbour replace ${this.ipOf(a)} dev eth0 lladdr ${UNUSED_MAC}`);
  }

  async mend(a: Host, b: Host): Promise<void> {
    await this.#ip(a, `neighbour delete ${this.ipOf(b)} dev eth0`);
    await this.#ip(b, `neighbour delete ${this.ipOf(a)} dev eth0`);
  }

  async unplug(host: Host): Promise<void> {
    await this.#ip("bridge", `link set dev to-${host} nomaster`);
  }

  async plug(host: Host): Promise<void> {
    await this.#ip("bridge", `link set dev to-${host} master hub`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const running = [...this.#keepers.values()].filter((keeper) => keeper.kill("SIGKILL"));
    await Promise.all(running.map((keeper) => once(keeper, "close")));
  }

  async #add(host: Host): Promise<void> {
    fs.writeFileSync(path.join(this.#folder, `${host}.hosts`), "");
    const pid = await this.#keep(
      host,
      [...this.enter("bridge"), "unshare", "--net", "--mount"],
      [
        `mount --bind ${host}.hosts /etc/hosts`,
        "mount --bind nsswitch.conf /etc/nsswitch.conf",
        "mount --bind resolv.conf /etc/resolv.conf",
      ],
    );
    await this.#ip("bridge", `link add name to-${host} up master hub type veth peer name eth0 netns ${pid}`);
    await this.#ip(host, "link set lo up", `address add ${this.ipOf(host)}/24 dev eth0`, "link set eth0 up");
  }

  /** @returns the id of a process that has run `steps` in new namespaces, and stays there */
  async #keep(host: Host | "bridge", [command = "", ...rest]: string[], steps: string[]): Promise<number> {
    const script = [...steps, "echo", "exec cat"].join(" && ");
    const keeper = spawn(command, [...rest, "sh", "-c", script], { cwd: this.#folder });
    this.#keepers.set(host, keeper);
    let errors = "";
    keeper.stderr.on("data", (text: Buffer) => (errors += text.toString()));
    await new Promise((resolve, reject) => {
      keeper.stdout.once("data", resolve);
      keeper.once("close", () => reject(new Error(`cannot create the host ${host}: ${errors}`)));
    });
    return keeper.pid as number;
  }

  async #ip(host: Host | "bridge", ...lines: string[]): Promise<void> {
    const [command = "", ...rest] = this.enter(host);
    const script = lines.map((line) => `ip ${line}`).join(" && ");
    await promisify(execFile)(command, [...rest, "sh", "-c", script], { env: WITH_IP });
  }
}
