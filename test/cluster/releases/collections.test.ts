// Processes of the previous release and of this version write one collection together, as in a
// rolling deploy. One of them builds two indexes meanwhile, which the writers do not declare.
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { OWN_BUILD, urlOf } from "../../bench/systems/library.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

type Tally = Readonly<Record<"records" | "votes" | "rounds", number>>;
type Age = "old" | "new";

const AGES = ["old", "new"] as const;
const folderOf = (age: Age): string => (age === "old" ? buildRelease(PREVIOUS_RELEASE) : OWN_BUILD);

class Writer {
  readonly #child: ChildProcess;
  readonly #ended: Promise<unknown>;

  constructor(age: Age, { address }: ClusterProcess, name: string) {
    const args = [urlOf(".", folderOf(age)), address, JSON.stringify(PATIENT), name];
    this.#child = fork(new URL("collection-writer.mjs", import.meta.url), args, { execArgv: [] });
    this.#ended = once(this.#child, "exit");
  }

  async ask<Answer>(command: string): Promise<Answer> {
    this.#child.send(command);
    const died = this.#ended.then(() => Promise.reject(new Error(`a writer has ended during "${command}"`)));
    const [answer] = (await Promise.race([once(this.#child, "message"), died])) as [Answer];
    return answer;
  }

  async writesSomeRounds(): Promise<void> {
    const { rounds } = await this.ask<Tally>("tally");
    await until("further writes", async () => (await this.ask<Tally>("tally")).rounds > rounds + 2);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#ended;
  }
}

describe.skipIf(!hasReleases()).each(AGES)("on %s servers", (servers) => {
  let cluster: ClusterProcess;
  beforeAll(async () => void (cluster = await ClusterProcess.start({ nodes: 1, rf: 1, build: folderOf(servers) })));
  afterAll(() => cluster.close());

  test.each(AGES)("both releases write through a build by the %s one, and check finds nothing", async (age) => {
    await using builder = new Writer(age, cluster, age);
    await using other = new Writer(age === "old" ? "new" : "old", cluster, age);
    const both = <Result>(step: (writer: Writer) => Promise<Result>): Promise<[Result, Result]> =>
      Promise.all([step(builder), step(other)]);
    await other.ask("seed");
    await both((writer) => writer.ask("write"));
    await both((writer) => writer.writesSomeRounds());
    await builder.ask("build");
    await both((writer) => writer.writesSomeRounds());
    await both((writer) => writer.ask("stop"));

    const [one, two] = await both((writer) => writer.ask<Tally>("tally"));
    const records = one.records + two.records;
    const expected = { problems: [], records, slugs: records, votes: one.votes + two.votes };
    expect(await both((writer) => writer.ask("audit"))).toEqual([expected, expected]);
    expect(Math.min(one.votes, two.votes)).toBeGreaterThan(0);
  });
});
