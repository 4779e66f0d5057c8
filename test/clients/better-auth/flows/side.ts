// One application of the oracle, with its users' browsers and mailboxes. It records each answer.
import type { Row } from "../../../../shared/adapters/better-auth/where.ts";
import type { KvClient } from "../../../../shared/client/client.ts";
import type { Fields } from "../../../../shared/json.ts";
import { Application, plugin, whereOf } from "../application.ts";
import { migrate } from "./sqlite.ts";

const MODELS = "user account session organization member invitation team teamMember twoFactor verification".split(" ");
/** Ids, tokens and hashes. */
const RANDOM = /(?<![\w-])(?=[\w-]*[a-z])[\w-]{24,}(?![\w-]|":)/g;
const SECRETS = new Set(["secret", "backupCodes", "totpURI", "otp", "value"]);

export class Side {
  app!: Application;
  /** The last code that was mailed to each address. */
  readonly codes = new Map<string, string>();
  readonly backupCodes = new Map<string, string[]>();
  /** The endpoints that have answered without an error. */
  readonly succeeded = new Set<string>();
  readonly #kv: KvClient;
  readonly #sqlite: object | undefined;
  /** By browser and name. */
  readonly #cookies = new Map<string, Map<string, string>>();
  /** Random text is compared by the order of its first appearance. */
  readonly #aliases = new Map<string, string>();
  readonly #answers: unknown[] = [];

  /** @param sqlite Takes the place of Holdfast. */
  constructor(kv: KvClient, sqlite?: object) {
    this.#kv = kv;
    this.#sqlite = sqlite;
  }

  /** @param fields Further fields of a user. */
  async deploy(fields: Fields = {}): Promise<void> {
    const mail = async (email: unknown, code: unknown): Promise<void> =>
      void this.codes.set(String(email), String(code));
    const additionalFields = {
      age: { type: "number", required: false, index: true },
      subscribed: { type: "boolean", required: false },
      ...fields,
    };
    const options = {
      ...(this.#sqlite && { database: this.#sqlite }),
      revokeSessionsOnPasswordReset: true,
      user: { deleteUser: { enabled: true }, additionalFields },
      plugins: [
        await plugin("admin"),
        await plugin("organization", { teams: { enabled: true } }),
        await plugin("twoFactor", {
          skipVerificationOnEnable: true,
          otpOptions: { sendOTP: ({ user, otp }: { user: Row; otp: string }) => mail(user["email"], otp) },
        }),
        await plugin("emailOTP", { sendVerificationOTP: ({ email, otp }: Fields) => mail(email, otp) }),
      ],
    };
    if (this.#sqlite) await migrate(options);
    this.app = await Application.start(this.#kv, options);
    await this.app.count("user"); // the first use stores the defaults, in place of a migration
  }

  post(browser: string, endpoint: string, body: object = {}): Promise<Fields | null> {
    return this.#request(browser, endpoint, { body });
  }

  get(browser: string, endpoint: string, query: object = {}): Promise<Fields | null> {
    return this.#request(browser, endpoint, { query });
  }

  async #request(browser: string, endpoint: string, request: object): Promise<Fields | null> {
    const cookies = this.#cookies.get(browser) ?? new Map<string, string>();
    this.#cookies.set(browser, cookies);
    const headers = new Headers({ cookie: [...cookies.values()].join("; ") });
    // Each database has its own words for a broken constraint.
    const response = await this.app
      .call<Response>(endpoint, { ...request, headers, asResponse: true })
      .catch(() => new Response(null, { status: 500 }));
    for (const line of response.headers.getSetCookie()) cookies.set(line.split("=")[0]!, line.split(";")[0]!);
    const body = JSON.parse((await response.text()) || "null", inOrderOfAge) as Fields | null;
    if (response.ok) this.succeeded.add(endpoint);
    this.#answers.push({ endpoint, status: response.status, body });
    return body;
  }

  /** The id of the newest match. */
  async idOf(model: string, values: Fields): Promise<string> {
    const sortBy = { field: "createdAt", direction: "desc" };
    const [row] = await this.app.adapter.findMany({ model, where: whereOf(values), sortBy, limit: 1 });
    return (row as Row | undefined)?.id ?? "none";
  }

  /** The answers since the last call. */
  takeAnswers(): unknown {
    const text = withoutSecrets(this.#answers.splice(0)).replaceAll(RANDOM, (random) => {
      if (!this.#aliases.has(random)) this.#aliases.set(random, `#${this.#aliases.size}`);
      return this.#aliases.get(random)!;
    });
    return JSON.parse(text);
  }

  async records(): Promise<string[]> {
    const lines: string[] = [];
    for (const model of MODELS)
      for (const row of await this.app.adapter.findMany({ model, limit: 10_000 }))
        lines.push(model + withoutSecrets(row).replaceAll(RANDOM, (random) => this.#aliases.get(random) ?? "#"));
    return lines.sort();
  }
}

/** A known difference. Two factors replace a session with one that has the old `createdAt`. */
function inOrderOfAge(_name: string, value: unknown): unknown {
  const areSessions = Array.isArray(value) && value.every((item) => "token" in Object(item));
  const ageOf = ({ createdAt }: Fields): number => Date.parse(String(createdAt));
  return areSessions ? (value as Fields[]).toSorted((one, other) => ageOf(one) - ageOf(other)) : value;
}

function withoutSecrets(value: unknown): string {
  return JSON.stringify(value, (name, field: unknown) => (SECRETS.has(name) ? typeof field : field));
}
