// Password hashes and tokens.
import { randomBytes, scrypt, timingSafeEqual } from "node:crypto";
import { promisify } from "node:util";
import type { KvClient } from "holdfast";
import { sign, verify } from "hono/jwt";
import { refuse } from "./http.ts";

const TOKEN_SECONDS = 7 * 24 * 60 * 60;
const derive = promisify<string, string, number, Buffer>(scrypt);

export async function hashOf(password: string, salt = randomBytes(16).toString("hex")): Promise<string> {
  return `${salt}.${(await derive(password, salt, 32)).toString("hex")}`;
}

export async function matches(password: string, hash: string): Promise<boolean> {
  return timingSafeEqual(Buffer.from(hash), Buffer.from(await hashOf(password, hash.split(".")[0])));
}

/** The first process creates the key that signs tokens, and all others read it. */
export function sharedSecret(kv: KvClient): Promise<string> {
  return kv.transaction(async (tx) => {
    const stored = await tx.get("token-secret");
    if (stored) return stored.text();
    const secret = randomBytes(32).toString("hex");
    tx.put("token-secret", secret);
    return secret;
  });
}

export function tokenFor(userId: string, secret: string): Promise<string> {
  return sign({ sub: userId, exp: Math.floor(Date.now() / 1_000) + TOKEN_SECONDS }, secret);
}

export async function userIdIn(token: string, secret: string): Promise<string> {
  const claims = await verify(token, secret, "HS256").catch(() => refuse(401, "token", "is invalid"));
  return String(claims["sub"]);
}
