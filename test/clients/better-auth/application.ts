// An application with Better Auth on Holdfast. Its mails go into an array.
import type { CustomAdapter } from "better-auth/adapters";
import type { Row } from "../../../shared/adapters/better-auth/where.ts";
import { mapInChunks } from "../../../shared/adapters/common.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import type { Fields } from "../../../shared/json.ts";

export type Adapter = { [Name in keyof CustomAdapter]: (query: object) => ReturnType<CustomAdapter[Name]> } & {
  transaction<Result>(work: (adapter: Adapter) => Promise<Result>): Promise<Result>;
};

interface Auth {
  readonly api: Record<string, (request: object) => Promise<unknown>>;
  readonly $context: Promise<{ readonly adapter: Adapter }>;
}

export interface Visitor {
  readonly id: string;
  readonly headers: Headers;
}

export const SECRET = "only for these tests, and long enough for them";
export const PASSWORD = "a long password";
/** A real hash would take nearly all of the time. */
const NO_HASH = {
  hash: async (text: string) => text,
  verify: async (given: Fields) => given["hash"] === given["password"],
};

/** The caller must know the type. */
export async function importAuth<Module>(name: string): Promise<Module> {
  await import(new URL("register.mjs", import.meta.url).href);
  return (await import(name)) as Module;
}

export function importAdapter(): Promise<{
  readonly holdfastAdapter: (...args: unknown[]) => (options: object) => Adapter;
}> {
  return importAuth("../../../shared/adapters/better-auth.ts");
}

export async function plugin(name: string, options: object = {}): Promise<object> {
  return (await importAuth<Record<string, (options: object) => object>>("better-auth/plugins"))[name]!(options);
}

export function credentials(name: string): Fields {
  return { name, email: `${name}@example.org`, password: PASSWORD };
}

/** The headers of a browser's next request. */
export function cookiesOf({ headers }: Response): Headers {
  const cookies = headers.getSetCookie().map((cookie) => cookie.split(";")[0]);
  return new Headers({ cookie: cookies.join("; ") });
}

export function whereOf(values: Fields): object[] {
  return Object.entries(values).map(([field, value]) => ({ field, value }));
}

export function times<Result>(count: number, work: (at: number) => Promise<Result>): Promise<Result[]> {
  return mapInChunks([...Array(count).keys()], work, 50);
}

/** Creates records in transactions of 50. */
export async function fill(
  app: Application,
  model: string,
  count: number,
  dataOf: (at: number) => object,
): Promise<void> {
  for (let first = 0; first < count; first += 50)
    await app.adapter.transaction((adapter) =>
      times(Math.min(50, count - first), (at) =>
        adapter.create({ model, data: dataOf(first + at), forceAllowId: true }),
      ),
    );
}

export class Application {
  /** The token of each mail. */
  readonly mails: string[];
  readonly adapter: Adapter;
  readonly #auth: Auth;

  constructor(auth: Auth, adapter: Adapter, mails: string[]) {
    this.#auth = auth;
    this.adapter = adapter;
    this.mails = mails;
  }

  static async start(kv: KvClient, { revokeSessionsOnPasswordReset, ...options }: Fields = {}): Promise<Application> {
    const { betterAuth } = await importAuth<{ betterAuth: (options: object) => Auth }>("better-auth");
    const mails: string[] = [];
    const send = async ({ token }: { token: string }): Promise<void> => void mails.push(token);
    const auth = betterAuth({
      database: (await importAdapter()).holdfastAdapter(kv),
      baseURL: "http://127.0.0.1",
      secret: SECRET,
      telemetry: { enabled: false },
      logger: { disabled: true },
      emailAndPassword: { enabled: true, password: NO_HASH, sendResetPassword: send, revokeSessionsOnPasswordReset },
      emailVerification: { sendOnSignUp: true, sendVerificationEmail: send },
      user: { deleteUser: { enabled: true } },
      plugins: [
        await plugin("admin"),
        await plugin("organization", { teams: { enabled: true } }),
        await plugin("magicLink", { sendMagicLink: send }),
      ],
      ...options,
    });
    return new Application(auth, (await auth.$context).adapter, mails);
  }

  call<Result = Row>(endpoint: string, request: object): Promise<Result> {
    return this.#auth.api[endpoint]!({ headers: new Headers(), ...request }) as Promise<Result>;
  }

  signUp(name: string, more: Fields = {}): Promise<Visitor> {
    return this.#enter("signUpEmail", { ...credentials(name), ...more });
  }

  signIn(name: string, more: Fields = {}): Promise<Visitor> {
    return this.#enter("signInEmail", { ...credentials(name), ...more });
  }

  async #enter(endpoint: string, body: Fields): Promise<Visitor> {
    const response = await this.call<Response>(endpoint, { body, asResponse: true });
    if (!response.ok) throw new Error(await response.text());
    return { id: ((await response.json()) as { user: Row }).user.id, headers: cookiesOf(response) };
  }

  async userOf({ headers }: Pick<Visitor, "headers">): Promise<Row | undefined> {
    return (await this.call<{ user: Row } | null>("getSession", { headers }))?.user;
  }

  async create(model: string, data: Fields): Promise<Row> {
    return (await this.adapter.create({ model, data, forceAllowId: true })) as Row;
  }

  count(model: string, values: Fields = {}): Promise<number> {
    return this.adapter.count({ model, where: whereOf(values) });
  }
}
