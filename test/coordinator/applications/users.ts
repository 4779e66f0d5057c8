// A collection for the tests of the console's records. Its schema accepts everything.
import type { KvClient } from "../../../shared/client/client.ts";
import type { StandardSchema } from "../../../shared/client/values/schema.ts";

interface User {
  readonly id: string;
  readonly email: string;
  readonly city: string;
  readonly age: number;
  readonly note?: string;
  readonly at?: string;
}

const schema: StandardSchema<User, User> = {
  "~standard": { version: 1, validate: (value) => ({ value: value as User }) },
};

export type Users = Awaited<ReturnType<typeof addUsers>>;

/** Their ids are u0, u1, …, in the order of their ages. */
export async function addUsers(kv: KvClient, count: number, { name = "users", city = "Oslo" } = {}) {
  const users = kv.collection(name, {
    schema,
    unique: { email: ["email"] },
    indexes: { city: { by: ["city"], sort: ["age"] } },
  });
  await users.prepare();
  const insert = (age: number): Promise<User> =>
    users.insert({ id: `u${age}`, email: `u${age}@example.org`, city, age });
  await Promise.all(Array.from({ length: count }, (_, age) => insert(age)));
  return users;
}
