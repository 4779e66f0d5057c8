// What all routes share: the caller, and errors in the format of the API.
import { KvError } from "holdfast";
import type { Context } from "hono";
import { HTTPException } from "hono/http-exception";
import { z } from "zod";
import type { Db, User } from "./collections.ts";

export type Env = { Variables: { db: Db; secret: string; viewer: User | null } };
export type Call = Context<Env>;

export const Line = z.string().trim().min(1, "can't be blank").max(500);
export const Text = z.string().min(1, "can't be blank").max(100_000);

export function refuse(status: 400 | 401 | 403 | 404 | 422, subject: string, problem: string): never {
  throw new HTTPException(status, { res: Response.json({ errors: { [subject]: [problem] } }) });
}

export function signedIn(c: Call): User {
  return c.var.viewer ?? refuse(401, "token", "is missing");
}

export async function bodyOf<Body>(c: Call, name: string, schema: z.ZodType<Body>): Promise<Body> {
  const body = await c.req.json<Record<string, unknown> | null>().catch(() => refuse(400, "body", "is not JSON"));
  return schema.parse(body?.[name] ?? refuse(422, name, "is missing"));
}

export function answerError(error: Error, c: Call): Response {
  if (error instanceof HTTPException) return error.getResponse();
  if (error instanceof z.ZodError) return c.json({ errors: z.flattenError(error).fieldErrors }, 422);
  // A unique index has refused the write.
  const index = error instanceof KvError && error.code === "CONDITION_FAILED" && error.details["index"];
  if (typeof index === "string") return c.json({ errors: { [index]: ["has already been taken"] } }, 409);
  console.error(error);
  if (error instanceof KvError && error.outcome === "unknown")
    return c.json({ errors: { request: ["may have succeeded: reload before you repeat it"] } }, 504);
  return c.json({ errors: { request: ["has failed"] } }, error instanceof KvError && error.retryable ? 503 : 500);
}
