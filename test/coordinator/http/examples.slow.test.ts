// Sends the curl examples of the page at /docs to a real cluster, in the order of the page.
import { afterAll, expect, test } from "vitest";
import { closeAll, type HttpAnswer, RestCluster } from "./rest.ts";

afterAll(closeAll);

/** These examples need a standby, or an operation that is still running, and get these errors. */
const REFUSED: Readonly<Record<string, string>> = {
  "POST /admin/stepdown": "NO_STANDBY",
  "DELETE /admin/operations/4": "NO_SUCH_OPERATION",
};
/** Their answers never end. */
const ENDLESS = ["GET /watch?prefix=app", "GET /streams/orders"];
const CURL =
  /^curl (?:-X (?<method>\w+) )?'?http:\/\/[\w.:]+(?<target>\/[^\s']*)'?(?: \\\n {2}-H 'Content-Type: application\/json' \\\n {2}-d '(?<body>.*)')?$/;

test("every curl example of the page works", async () => {
  const cluster = await RestCluster.start(3);
  const address = await cluster.startNode();
  const { text } = await cluster.api.get("/docs");
  const commands = [...text.matchAll(/<pre tabindex="0" aria-label="Request">([^<]*)</g)].map(([, command = ""]) =>
    command.replaceAll("&quot;", '"').replaceAll("&amp;", "&"),
  );
  expect(commands.length).toBe(
    Object.values(cluster.api.document.paths).flatMap((path) => Object.keys(path)).length - 1,
  );
  const wrong: string[] = [];
  for (const command of commands) {
    const { method = "GET", target = "", body } = CURL.exec(command)?.groups ?? {};
    expect(target, command).not.toBe("");
    if (ENDLESS.includes(`${method} ${target}`)) {
      if (!(await firstEvent(cluster.api.server.url + target)).startsWith("retry:")) wrong.push(command);
      continue;
    }
    const answer: HttpAnswer = await cluster.api.ask(method, target, {
      ...(body !== undefined && {
        headers: { "content-type": "application/json" },
        body: body.replace("127.0.0.1:5004", address),
      }),
    });
    const refusal = REFUSED[`${method} ${target}`];
    const isFine = refusal === undefined ? answer.status < 300 : answer.json["code"] === refusal;
    if (!isFine || JSON.stringify(answer.json["results"] ?? []).includes('"status":"error"'))
      wrong.push(`${command}\n${answer.text}`);
    if (answer.headers.get("location")?.startsWith("/admin/operations/") === true) await cluster.follow(answer);
  }
  expect(wrong).toEqual([]);
});

async function firstEvent(url: string): Promise<string> {
  const ending = new AbortController();
  const { body } = await fetch(url, { signal: ending.signal });
  const { value } = (await body?.getReader().read()) ?? {};
  ending.abort();
  return new TextDecoder().decode(value);
}
