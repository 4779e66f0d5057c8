// TLS files that change while a process runs: what is reloaded, what is refused, and what the
// process says about expiry.
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import os from "node:os";
import path from "node:path";
import type { TLSSocket } from "node:tls";
import fc from "fast-check";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { JsonClient } from "../../../coordinator/server/etcd/json-client.ts";
import { certificateProblem, EXPIRY_WARNING_MS, parseReport } from "../../../shared/model/certificates.ts";
import { inspectChain } from "../../../shared/net/certificate-chain.ts";
import { type TlsMaterial, tlsServerOptions } from "../../../shared/net/sockets.ts";
import { TlsFiles } from "../../../shared/net/tls-files.ts";
import { DAY_MS, materialFor, MountedSecret, PARTS, sign } from "../../support/dated-certificates.ts";
import { LONG } from "../../support/long.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-tls-files-"));
afterAll(() => fs.rmSync(folder, { recursive: true, force: true }));

const ca = sign("authority", { expiresInMs: 1_000 * DAY_MS });
const otherCa = sign("authority", { expiresInMs: 1_000 * DAY_MS });
const first = sign("leaf", { issuer: ca });
const second = sign("leaf", { issuer: ca, expiresInMs: 400 * DAY_MS });
const foreign = sign("leaf", { issuer: otherCa });
const expired = sign("leaf", { issuer: ca, expiresInMs: -DAY_MS });
const early = sign("leaf", { issuer: ca, beginsInMs: DAY_MS });

function mounted(material: TlsMaterial) {
  const secret = new MountedSecret(folder, material);
  const files = new TlsFiles(secret.paths, material);
  const warnings: string[] = [];
  const log = { info: () => {}, warn: (text: string) => void warnings.push(text) };
  const poll = async (times = 2, now = Date.now()) => {
    for (let done = 0; done < times; done++) await files.poll(now, log);
  };
  return { secret, files, warnings, poll, inUse: () => ({ ca: files.ca, cert: files.cert, key: files.key }) };
}

describe("reloading", () => {
  const both = ca.cert + otherCa.cert;
  const VALID = [
    ...[first, second].flatMap((leaf) => [materialFor(leaf, ca), materialFor(leaf, ca, otherCa)]),
    materialFor(foreign, otherCa),
    materialFor(foreign, ca, otherCa),
  ];
  const leaves = [first, second, foreign, expired, early];
  const orBroken = (whole: string, ...texts: string[]) =>
    fc.oneof(
      { weight: 4, arbitrary: fc.constantFrom(...texts) },
      { weight: 1, arbitrary: fc.constantFrom(undefined, "", "\0".repeat(100), whole.slice(0, -100)) },
    );
  const TEXTS = {
    ca: orBroken(both, ca.cert, otherCa.cert, both),
    cert: orBroken(first.cert + ca.cert, ...leaves.map(({ cert }) => cert)),
    key: orBroken(first.key, ...leaves.map(({ key }) => key)),
  };
  const step = fc.record({
    texts: fc.oneof(fc.constantFrom(...VALID, materialFor(expired, ca), materialFor(early, ca)), fc.record(TEXTS)),
    parts: fc.shuffledSubarray([...PARTS], { minLength: 1 }),
    how: fc.constantFrom("write", "rename", "swap"),
  });

  test("after any changes, the last valid files are in use, and broken ones are logged once", async () => {
    const property = fc.asyncProperty(fc.array(step, { maxLength: 8 }), async (steps) => {
      let expected = materialFor(first, ca);
      const { secret, files, warnings, poll, inUse } = mounted(expected);
      const disk: Record<keyof TlsMaterial, string | undefined> = { ...expected };
      for (const { texts, parts, how } of steps) {
        for (const part of how === "swap" ? PARTS : parts) {
          disk[part] = texts[part];
          if (how !== "swap") secret.replace(part, texts[part], how);
        }
        if (how === "swap") secret.swap(texts);
        const valid = VALID.find((material) => PARTS.every((part) => material[part] === disk[part]));
        const before = { error: files.report.reloadError, warnings: warnings.length };
        await poll(4);
        expected = valid ?? expected;
        expect(inUse()).toEqual(expected);
        const { reloadError } = files.report;
        expect(reloadError === undefined).toBe(valid !== undefined);
        expect(warnings.length - before.warnings).toBe(valid || reloadError === before.error ? 0 : 1);
      }
      expect(warnings.join()).not.toContain("PRIVATE KEY");
    });
    await fc.assert(property, { numRuns: LONG ? 100 : 20 });
  });

  test("a certificate and a key that are replaced one poll apart cause no warning", async () => {
    const { secret, warnings, poll, inUse } = mounted(materialFor(first, ca));
    secret.replace("cert", second.cert, "rename");
    await poll(1);
    secret.replace("key", second.key, "rename");
    await poll();
    expect([inUse(), warnings]).toEqual([materialFor(second, ca), []]);
  });

  test("a certificate that begins tomorrow is used from then on", async () => {
    const { secret, files, poll } = mounted(materialFor(first, ca));
    secret.swap(materialFor(early, ca));
    await poll();
    expect(files.report.reloadError).toMatch(/not valid before/);
    await poll(1, Date.now() + 2 * DAY_MS);
    expect([files.cert, files.report.reloadError]).toEqual([early.cert, undefined]);
  });

  test("a file that is too large, or has become a pipe, is not read", async () => {
    const { secret, files, poll } = mounted(materialFor(first, ca));
    secret.replace("ca", ca.cert.padEnd(4 * 1024 * 1024 + 1, "\n"), "write");
    await poll();
    expect(files.report.reloadError).toMatch(/larger than 4 MiB/);
    fs.rmSync(secret.paths.ca);
    execFileSync("mkfifo", [secret.paths.ca]);
    await poll();
    expect(files.report.reloadError).toMatch(/not a regular file/);
  });

  test("a key that came from a pipe stays in use for a renewed certificate", async () => {
    const secret = new MountedSecret(folder, materialFor(first, ca));
    fs.rmSync(secret.paths.key);
    execFileSync("mkfifo", [secret.paths.key]);
    const files = new TlsFiles(secret.paths, materialFor(first, ca));
    const renewed = sign("leaf", { issuer: ca, renews: first });
    secret.replace("cert", renewed.cert, "write");
    await files.poll(Date.now(), undefined);
    await files.poll(Date.now(), undefined);
    expect(files.cert).toBe(renewed.cert);
  });

  test("the etcd client shows the reloaded certificate", async () => {
    const server = createServer(tlsServerOptions(materialFor(first, ca)), ({ socket }, response) =>
      response.end(JSON.stringify({ name: (socket as TLSSocket).getPeerCertificate().subject.CN })),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => server.close().closeAllConnections());
    const { secret, files, poll } = mounted(materialFor(first, ca));
    const client = new JsonClient(true, files);
    const endpoint = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const shown = async () => (await client.post(endpoint, { path: "/", body: {}, timeoutMs: 60_000 })).answer;
    expect(await shown()).toEqual({ name: first.name });
    secret.swap(materialFor(second, ca));
    await poll();
    expect(await shown()).toEqual({ name: second.name });
  });
});

describe("expiry", () => {
  test("it is that of the first certificate on the path to the CA, and other CAs do not count", () => {
    const root = sign("authority", { expiresInMs: 20 * DAY_MS });
    const middle = sign("authority", { issuer: root, expiresInMs: 30 * DAY_MS });
    const leaf = sign("leaf", { issuer: middle });
    const renewedRoot = sign("authority", { renews: root });
    const retired = sign("authority", { expiresInMs: -DAY_MS });
    const chain = { ...leaf, cert: leaf.cert + middle.cert + root.cert };
    expect([
      inspectChain(materialFor(chain, retired, root)),
      inspectChain(materialFor(chain, root, renewedRoot)),
      inspectChain(materialFor(first, retired, ca)),
      inspectChain(materialFor(first, retired, root)),
    ]).toMatchObject([
      { part: "ca", expiresAt: root.expiresAt, isTrusted: true },
      { part: "intermediate", expiresAt: middle.expiresAt, isTrusted: true },
      { part: "leaf", expiresAt: first.expiresAt, isTrusted: true },
      { part: "ca", expiresAt: root.expiresAt, isTrusted: false },
    ]);
  });

  test("the log warns once a day from 14 days ahead, and at the expiry", async () => {
    const { files, warnings, poll } = mounted(materialFor(first, ca));
    for (const days of [14.1, 13.9, 13.5, 12.8, 0.01, -0.01, -0.02]) await poll(1, first.expiresAt - days * DAY_MS);
    expect(warnings.map((text) => /process (.*) \(/.exec(text)?.[1])).toEqual([
      "expires in 13 days",
      "expires in 12 days",
      "expires in less than 2 hours",
      "has expired",
    ]);
    expect([-1, 1].map((ms) => files.check(first.expiresAt + ms).ok)).toEqual([true, false]);
  });

  test("status names the holders of the same problem together, from 14 days ahead", () => {
    const holding = (holder: string, expiresInMs: number) => ({
      holder,
      part: "ca" as const,
      expiresAt: 0,
      expiresInMs,
    });
    expect(certificateProblem([holding("node A", EXPIRY_WARNING_MS)])).toBeUndefined();
    const soon = ["node A", "node B"].map((holder) => holding(holder, EXPIRY_WARNING_MS - 1));
    expect(certificateProblem(soon)).toMatch(/^the CA certificate of node A, node B expires in 13 days; replace/);
  });

  test.each([undefined, null, "x", [], { expiresAt: "1", part: "leaf" }, { expiresAt: 1, part: "future" }])(
    "the report %j of another process is ignored",
    (sent) => expect(parseReport(sent)).toBeUndefined(),
  );
});

test("the pair of another host is refused, and the old one stays in use", async () => {
  const { secret, warnings, poll, inUse } = mounted(materialFor(first, ca));
  secret.swap(materialFor(sign("leaf", { issuer: ca, host: "db2.example" }), ca));
  await poll();
  expect(inUse()).toEqual(materialFor(first, ca));
  expect(warnings).toEqual([expect.stringContaining("names none of")]);
  const renewed = materialFor(sign("leaf", { issuer: ca, host: "localhost" }), ca);
  secret.swap(renewed);
  await poll();
  expect(inUse()).toEqual(renewed);
});

describe("files that peers would reject", () => {
  const own = materialFor(sign("leaf", { issuer: ca, alias: "db1.example" }), ca);
  const renewal = (wish: Parameters<typeof sign>[1]): TlsMaterial =>
    materialFor(sign("leaf", { issuer: ca, alias: "db1.example", ...wish }), ca);
  const withChain = (issuer: typeof ca, anchor: typeof ca): TlsMaterial => {
    const { cert, key } = renewal({ issuer });
    return { ca: anchor.cert, cert: cert + issuer.cert, key };
  };

  test.each<[string, () => TlsMaterial, string]>([
    ["only for servers", () => renewal({ usage: "serverAuth" }), "as a client (INVALID_PURPOSE"],
    ["only for clients", () => renewal({ usage: "clientAuth" }), "as a server (INVALID_PURPOSE"],
    ["of another host that also names localhost", () => renewal({ alias: "db2.example" }), "for db1.example"],
    ["signed by a leaf", () => withChain(first, ca), "peers would reject"],
    [
      "whose CA file lacks the root",
      () => {
        const middle = sign("authority", { issuer: ca });
        return withChain(middle, middle);
      },
      "UNABLE_TO_GET_ISSUER_CERT",
    ],
  ])("a server keeps its certificate instead of one %s", async (_what, next, why) => {
    const { secret, files, warnings, poll, inUse } = mounted(own);
    files.serveAs("db1.example");
    secret.swap(next());
    await poll(4);
    expect([inUse(), warnings]).toEqual([own, [expect.stringContaining(why)]]);
  });

  test("a server takes a certificate of an intermediate CA, and one without a name that it does not use", async () => {
    const { secret, files, poll, inUse } = mounted(own);
    files.serveAs("127.0.0.1");
    for (const next of [withChain(sign("authority", { issuer: ca }), ca), materialFor(first, ca)]) {
      secret.swap(next);
      await poll();
      expect(inUse()).toEqual(next);
    }
  });

  test("a process without a port takes a certificate that is only for clients", async () => {
    const { secret, poll, inUse } = mounted(own);
    const next = renewal({ usage: "clientAuth" });
    secret.swap(next);
    await poll();
    expect(inUse()).toEqual(next);
  });

  test("a renewal need not do more than the certificate in use, even if that has expired", async () => {
    const { secret, files, poll, inUse } = mounted(renewal({ usage: "serverAuth", expiresInMs: -DAY_MS }));
    files.serveAs("db1.example");
    const next = renewal({ usage: "serverAuth" });
    secret.swap(next);
    await poll();
    expect(inUse()).toEqual(next);
  });
});
