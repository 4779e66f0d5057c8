// The flags for tokens and TLS, and the combinations with which a process refuses to start.
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { checkBind, isLoopback, loadSecurity, NO_SECURITY, secretProblemOf } from "../../../shared/net/security.ts";
import { newAppToken, TokenSet, parseTokens } from "../../../shared/net/auth.ts";
import { Authority, type CertificateFiles } from "../../support/certificates.ts";
import { DAY_MS, sign } from "../../support/dated-certificates.ts";
import { soon } from "../../support/polling.ts";
import { SAVED_AS } from "../../support/saved-as.ts";
import { TlsFiles } from "../../../shared/net/tls-files.ts";

const TOKEN = "0123456789abcdef0123456789abcdef";
const OLD = "fedcba9876543210fedcba9876543210";
const READER = "reader-reader-reader";

let folder = "";
let authority: Authority;
let files: CertificateFiles;
/** A process polls its TLS files until it exits. */
const watch = vi.spyOn(TlsFiles.prototype, "watch");
beforeAll(() => {
  folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-security-"));
  authority = new Authority();
  files = authority.issue();
});
afterAll(() => {
  for (const polled of watch.mock.contexts) (polled as TlsFiles).watch = () => {};
  watch.mockRestore();
  authority[Symbol.dispose]();
  rmSync(folder, { recursive: true, force: true });
});

function file(name: string, text: string | Buffer): string {
  const where = path.join(folder, name);
  writeFileSync(where, text);
  return where;
}

const tls = (): { tlsCa: string; tlsCert: string; tlsKey: string } => {
  return { tlsCa: files.ca, tlsCert: files.cert, tlsKey: files.key };
};

describe("the secrets with which a process could not restart", () => {
  test.each([
    ["tokenFile", ""],
    ["tokenFile", `${TOKEN} and more`],
    ["readTokenFile", ""],
    ["tlsKey", "-----BEGIN PRIVATE KEY-----\n"],
  ] as const)("%s with %j is named until it is mended, without a secret", async (option, broken) => {
    const key = readFileSync(files.key, "utf8");
    const tokens = { tokenFile: file("admins", TOKEN), readTokenFile: file("readers", READER) };
    const flags = { ...tls(), ...tokens, tlsKey: file("own.key", key) };
    const security = loadSecurity(flags, {});
    const problemWith = async (text: string): Promise<string | undefined> => {
      writeFileSync(flags[option], text);
      for (let poll = 0; poll < 2; poll++) {
        await security.tokenFiles?.poll(undefined);
        await security.tlsFiles?.poll(Date.now(), undefined);
      }
      return secretProblemOf(security);
    };
    const intact = readFileSync(flags[option], "utf8");
    const problem = await problemWith(broken);
    expect(() => loadSecurity(flags, {})).toThrow(flags[option]);
    expect(problem).toContain(flags[option]);
    expect(problem).not.toMatch(new RegExp(`${TOKEN}|${READER}|BEGIN`));
    expect(await problemWith(intact)).toBeUndefined();
  });

  test("a certificate counts once it has expired, and not while it only expires soon", () => {
    const { tlsFiles } = loadSecurity(tls(), {});
    const expiresAt = tlsFiles?.report.expiresAt ?? 0;
    expect(tlsFiles?.restartProblem(expiresAt - 60_000)).toBeUndefined();
    expect(tlsFiles?.restartProblem(expiresAt + 60_000)).toMatch(/has expired .*; replace .*\.pem$/);
  });

  test("the wall clock decides whether it has expired", () => {
    const issuer = sign("authority");
    const problemWith = (expiresInMs: number): string | undefined => {
      const { cert, key } = sign("leaf", { issuer, expiresInMs });
      const flags = { tlsCa: file("ca", issuer.cert), tlsCert: file("cert", cert), tlsKey: file("key", key) };
      return secretProblemOf(loadSecurity(flags, {}));
    };
    expect(problemWith(DAY_MS)).toBeUndefined();
    expect(problemWith(-DAY_MS)).toMatch(/has expired/);
  });
});

describe("tokens", () => {
  test("a file has one token on each line: all are valid, and the process itself uses the first", () => {
    const both = loadSecurity({ tokenFile: file("both", `# since May\n${TOKEN}\n\n  ${OLD}\r\n`) }, {});
    expect(both.credentials.token).toBe(TOKEN);
    expect([TOKEN, OLD, READER].map((token) => both.tokens?.roleOf(token))).toEqual(["admin", "admin", undefined]);
    const one = loadSecurity({ tokenFile: file("one", TOKEN) }, {});
    expect([TOKEN, OLD].map((token) => one.tokens?.roleOf(token))).toEqual(["admin", undefined]);
  });

  test.each(SAVED_AS)("tokens and TLS files can be saved as %s, also for a reload", async (_name, encode) => {
    const saved = (name: string, from: string): string => file(name, encode(readFileSync(from, "utf8")));
    const { credentials, tokens, tlsFiles } = loadSecurity(
      {
        tokenFile: file("saved", encode(`${TOKEN}\n`)),
        readTokenFile: file("saved-read", encode(`# für alle\n${READER}\n`)),
        tlsCa: saved("ca", files.ca),
        tlsCert: saved("cert", files.cert),
        tlsKey: saved("key", files.key),
      },
      {},
    );
    expect([credentials.token, tokens?.roleOf(READER)]).toEqual([TOKEN, "read"]);
    const renewed = authority.issue();
    saved("cert", renewed.cert);
    saved("key", renewed.key);
    await soon(async () => {
      await tlsFiles?.poll(Date.now(), undefined);
      expect(tlsFiles?.cert.replaceAll("\r", "")).toBe(readFileSync(renewed.cert, "utf8"));
    });
  });

  test("a token can come from the environment, and a file has priority", () => {
    expect(loadSecurity({}, { HOLDFAST_TOKEN: TOKEN }).credentials.token).toBe(TOKEN);
    expect(loadSecurity({ tokenFile: file("wins", OLD) }, { HOLDFAST_TOKEN: TOKEN }).credentials.token).toBe(OLD);
    expect(loadSecurity({}, { HOLDFAST_TOKEN: "" }).tokens).toBeUndefined();
  });

  test("read tokens have their own file, which needs a file with admin tokens", () => {
    const readTokenFile = file("readers", READER);
    const { tokens: keys } = loadSecurity({ tokenFile: file("admins", TOKEN), readTokenFile }, {});
    expect(keys?.roleOf(READER)).toBe("read");
    expect(() => loadSecurity({ readTokenFile }, {})).toThrow(/needs --token-file/);
  });

  test("if every user can read a file with tokens, the warning says how to change that", () => {
    const [tokenFile, readTokenFile] = [file("open", TOKEN), file("shut", READER)];
    chmodSync(tokenFile, 0o644);
    chmodSync(readTokenFile, 0o640);
    const { warning } = loadSecurity({ tokenFile, readTokenFile }, {});
    expect(warning).toBe(`Every user of this machine can read ${tokenFile}. Run: chmod o-r ${tokenFile}`);
    chmodSync(tokenFile, 0o600);
    expect(loadSecurity({ tokenFile, readTokenFile }, {}).warning).toBeUndefined();
  });

  test.each([
    ["an empty file", ""],
    ["a file with only comments", "# none\n"],
    ["a short token", "secret"],
    ["a token with spaces", "one two three four five six"],
    ["a token that is not ASCII", "geheimnisgeheimnisgehéim"],
  ])("%s is refused, and the error names the file but does not show its content", (_name, text) => {
    const refusal = refusalOf(() => parseTokens(text, "the file"));
    expect(refusal).toMatch(/^the file has .*openssl rand/);
    for (const word of text.split(/\s+/).filter((each) => each.length > 4)) expect(refusal).not.toContain(word);
  });

  test("a token that is not text is not valid", () => {
    const keys = new TokenSet({ admin: [TOKEN], read: [] });
    for (const presented of [undefined, null, 0, true, [TOKEN], { 0: TOKEN }, ""]) {
      expect(keys.roleOf(presented)).toBeUndefined();
    }
  });
});

describe("TLS", () => {
  test("TLS needs all three files", () => {
    expect(loadSecurity(tls(), {}).credentials.tls?.cert).toContain("BEGIN CERTIFICATE");
    expect(() => loadSecurity({ tlsCert: files.cert, tlsKey: files.key }, {})).toThrow(/use all three/);
  });

  test("a wrong key, a malformed certificate and a missing file are errors at the start", () => {
    const other = authority.issue();
    expect(() => loadSecurity({ ...tls(), tlsKey: other.key }, {})).toThrow(/cannot use .* for TLS/);
    expect(() => loadSecurity({ ...tls(), tlsCert: file("text", "hello") }, {})).toThrow(/cannot use .* for TLS/);
    expect(() => loadSecurity({ ...tls(), tlsCa: path.join(folder, "missing") }, {})).toThrow(/ENOENT/);
  });
});

describe("listening for other machines", () => {
  test.each(["127.0.0.1", "127.8.7.6", "::1", "localhost"])("%s is this machine and needs no security", (host) => {
    expect(isLoopback(host)).toBe(true);
    expect(() => checkBind(host, NO_SECURITY)).not.toThrow();
  });

  test.each(["0.0.0.0", "::", "192.0.2.1", "::ffff:192.0.2.1", "db1.example", "localhost.example", ""])(
    "%s needs a token and TLS, or --insecure",
    (host) => {
      const tokenFile = file("bind", TOKEN);
      expect(() => checkBind(host, NO_SECURITY)).toThrow(/a token .* and TLS .*--insecure/);
      expect(() => checkBind(host, loadSecurity({ tokenFile }, {}))).toThrow(/needs TLS/);
      expect(() => checkBind(host, loadSecurity(tls(), {}))).toThrow(/needs a token/);
      checkBind(host, loadSecurity({ tokenFile, ...tls() }, {}));
      checkBind(host, loadSecurity({ insecure: true }, {}));
    },
  );
});

function refusalOf(action: () => unknown): string {
  try {
    action();
  } catch (error) {
    return (error as Error).message;
  }
  throw new Error("it was not refused");
}

test("a token counts with the line break of its file, which a password may still have", () => {
  const keys = new TokenSet({ admin: parseTokens("0123456789abcdef\r\n", "file"), read: [] });
  for (const end of ["", "\n", "\r\n", "\r"]) expect(keys.roleOf(`0123456789abcdef${end}`)).toBe("admin");
  for (const end of [" ", "\n\n", "x"]) expect(keys.roleOf(`0123456789abcdef${end}`)).toBeUndefined();
});

describe("HOLDFAST_SECRETS", () => {
  function secrets(contents: Readonly<Record<string, string>>): { HOLDFAST_SECRETS: string } {
    const directory = mkdtempSync(path.join(folder, "secrets-"));
    for (const [name, text] of Object.entries(contents)) writeFileSync(path.join(directory, name), text);
    return { HOLDFAST_SECRETS: directory };
  }

  const pem = (name: keyof CertificateFiles): Record<string, string> => ({
    [`${name}.pem`]: readFileSync(files[name], "utf8"),
  });
  const all = (): Record<string, string> => ({
    token: TOKEN,
    "read-token": READER,
    ...pem("ca"),
    ...pem("cert"),
    ...pem("key"),
  });

  test("has all that a server needs", () => {
    const security = loadSecurity({}, secrets(all()));
    checkBind("0.0.0.0", security);
    expect([security.credentials.token, security.tokens?.roleOf(READER)]).toEqual([TOKEN, "read"]);
    expect(loadSecurity({}, { HOLDFAST_SECRETS: "" }).tokens).toBeUndefined();
  });

  test.each([{}, { "read-token": "# none\n" }])("a token is enough, with %o", (others) => {
    const security = loadSecurity({}, secrets({ token: TOKEN, ...others }));
    checkBind("127.0.0.1", security);
    expect([security.tokens?.roleOf(TOKEN), security.credentials.tls]).toEqual(["admin", undefined]);
  });

  test("each option wins over its file, and so does HOLDFAST_TOKEN", () => {
    const environment = secrets({ ...all(), "key.pem": "damaged" });
    const flags = { tokenFile: file("given", OLD), readTokenFile: file("given-read", TOKEN), tlsKey: files.key };
    const { tokens } = loadSecurity(flags, environment);
    expect([OLD, TOKEN, READER].map((token) => tokens?.roleOf(token))).toEqual(["admin", "read", undefined]);
    expect(loadSecurity(tls(), { ...environment, HOLDFAST_TOKEN: OLD }).credentials.token).toBe(OLD);
  });

  test("a missing directory, an unreadable file or a part of the TLS files is an error", () => {
    for (const HOLDFAST_SECRETS of [path.join(folder, "nowhere"), files.ca])
      expect(() => loadSecurity({}, { HOLDFAST_SECRETS })).toThrow("correct or unset HOLDFAST_SECRETS");
    expect(() => loadSecurity({}, secrets(pem("ca")))).toThrow("add cert.pem and key.pem to");
    const environment = secrets({});
    symlinkSync("nowhere", path.join(environment.HOLDFAST_SECRETS, "token"));
    expect(() => loadSecurity({}, environment)).toThrow("cannot read the token file");
  });

  test("only a server needs an admin token, and a valid read-token", () => {
    const unreadable = secrets({ token: TOKEN });
    mkdirSync(path.join(unreadable.HOLDFAST_SECRETS, "read-token"));
    for (const [environment, problem] of [
      [secrets({}), "a server needs a token"],
      [secrets({ "read-token": READER }), "a server needs a token"],
      [secrets({ token: newAppToken().token }), "has an application's token"],
      [secrets({ token: TOKEN, "read-token": "short" }), "has a malformed token"],
      [unreadable, "cannot read the token file"],
    ] as const) {
      const security = loadSecurity({ insecure: true }, environment);
      expect(() => checkBind("127.0.0.1", security)).toThrow(problem);
    }
  });
});
