// Sends HTTP requests, and notes which routes and parameters of the OpenAPI document they use.
import { eventually, namesOf, offer, use } from "../answers.ts";
import { isPatient } from "./processes.ts";

export interface Server {
  readonly url: string;
  readonly token: string;
}

export interface Extras {
  readonly headers?: Readonly<Record<string, string>>;
  /** Text and bytes are sent as they are, and all else as JSON. */
  readonly body?: unknown;
}

export interface Answer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: unknown;
}

interface Operation {
  readonly parameters?: readonly { readonly in: string; readonly name: string }[];
  readonly requestBody?: { readonly content: Record<string, { readonly schema?: { readonly properties?: object } }> };
}

const HEADERS = ["content-type", "etag", "allow", "www-authenticate", "cache-control"];
let routes: string[] = [];

export async function offerRoutes(server: Server): Promise<void> {
  const { body } = await request(server, "GET /openapi.json");
  for (const [path, methods] of Object.entries((body as { paths: Record<string, Record<string, Operation>> }).paths))
    for (const [method, { parameters = [], requestBody }] of Object.entries(methods)) {
      const route = `${method.toUpperCase()} ${path}`;
      const fields = Object.keys(requestBody?.content["application/json"]?.schema?.properties ?? {});
      const named = parameters.filter((one) => one.in !== "path").map((one) => `${one.in} ${one.name.toLowerCase()}`);
      offer(route, ...[...named, ...fields.map((name) => `body ${name}`)].map((part) => `${route} ${part}`));
      routes = [...routes, route];
    }
}

/** @param line Such as `GET /keys?limit=1` */
export async function send(
  { url, token }: Server,
  line: string,
  { headers = {}, body }: Extras = {},
): Promise<Response> {
  const [method = "", target = ""] = line.split(/ (.*)/);
  const { pathname, searchParams, href } = new URL(url + target);
  const isRaw = body === undefined || typeof body === "string" || body instanceof Uint8Array;
  const parts = [
    ...[...searchParams.keys()].map((name) => `query ${name.toLowerCase()}`),
    ...Object.keys(headers).map((name) => `header ${name}`),
    ...Object.keys(isRaw ? {} : (body ?? {})).map((name) => `body ${name}`),
  ];
  const route = routes.find((one) => new RegExp(`^${one.replace(/\{\w+\}/g, "[^/]+")}$`).test(`${method} ${pathname}`));
  if (route !== undefined) use(route, ...parts.map((part) => `${route} ${part}`));
  const init: RequestInit = {
    method,
    redirect: "manual",
    headers: {
      ...(token && { authorization: `Bearer ${token}` }),
      ...(!isRaw && { "content-type": "application/json" }),
      ...headers,
    },
    ...(body !== undefined && { body: isRaw ? body : JSON.stringify(body) }),
  };
  // After an aborted stream, `fetch` opens a spare connection, which the server ends with a 408
  // after 10 s. A request that is sent at that moment has not arrived.
  const response = await fetch(href, init);
  return response.status === 408 ? await fetch(href, init) : response;
}

/** Repeats a request while a release without an election timeout is unavailable. */
export async function request(server: Server, line: string, extras?: Extras): Promise<Answer> {
  const once = async (): Promise<Answer> => await answerOf(await send(server, line, extras));
  if (isPatient()) return await once();
  return await eventually(() => once().then((answer) => (answer.status === 503 ? undefined : answer)));
}

async function answerOf(response: Response): Promise<Answer> {
  const bytes = Buffer.from(await response.arrayBuffer());
  const type = response.headers.get("content-type") ?? "";
  const text = type.includes("octet-stream") ? bytes : bytes.toString();
  const body: unknown = type.includes("json") && bytes.length > 0 ? JSON.parse(bytes.toString()) : text;
  const headers = Object.fromEntries([...response.headers].filter(([name]) => HEADERS.includes(name)));
  const location = response.headers.get("location")?.replace(/\d+$/, "<id>");
  if (location !== undefined) headers["location"] = location;
  return { status: response.status, headers, body };
}

/**
 * Each metric with its type. Without labels, because many appear only with their first event, and
 * without those of Node.js, which depend on its version and on the system.
 */
export async function metricsOf(server: Server): Promise<object> {
  const { body } = await request(server, "GET /metrics");
  return namesOf([...String(body).matchAll(/^# TYPE (?!nodejs_|process_)(.*)$/gm)].map(([, metric = ""]) => metric));
}
