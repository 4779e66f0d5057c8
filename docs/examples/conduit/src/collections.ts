// The records, and an index for each query. To add an index, declare it and restart.
import type { KvClient } from "holdfast";
import { z } from "zod";

const id = z.string();
const text = z.string();
const times = { createdAt: z.coerce.date(), updatedAt: z.coerce.date() };

export const User = z.object({
  id,
  email: text,
  username: text,
  hash: text,
  bio: text.nullable(),
  image: text.nullable(),
});
const Content = z.object({ title: text, description: text, body: text, tagList: z.array(text) });
export const Article = Content.extend({ id, slug: text, author: id, ...times });
export const Comment = z.object({ id, article: id, author: id, body: text, ...times });
export const Follow = z.object({ id, user: id, author: id });
export const Favorite = z.object({ id, user: id, article: id });

export type User = z.infer<typeof User>;
export type Article = z.infer<typeof Article>;
export type Comment = z.infer<typeof Comment>;
export type Db = Awaited<ReturnType<typeof prepareDb>>;

export async function prepareDb(kv: KvClient) {
  const collections = {
    users: kv.collection("users", {
      schema: User,
      unique: { email: [{ field: "email", ignoreCase: true }], username: ["username"] },
    }),
    articles: kv.collection("articles", {
      schema: Article,
      unique: { slug: ["slug"] },
      indexes: {
        recent: { sort: ["createdAt"] },
        byAuthor: { by: ["author"], sort: ["createdAt"] },
        byTag: { by: ["tagList"], sort: ["createdAt"] }, // one entry for each element
      },
    }),
    comments: kv.collection("comments", { schema: Comment, indexes: { on: { by: ["article"], sort: ["createdAt"] } } }),
    follows: kv.collection("follows", { schema: Follow, indexes: { byUser: { by: ["user"] } } }),
    favorites: kv.collection("favorites", {
      schema: Favorite,
      indexes: { byUser: { by: ["user"] }, on: { by: ["article"] } },
    }),
  };
  await Promise.all(Object.values(collections).map((collection) => collection.prepare()));
  return { kv, ...collections };
}

/** The id of a follow or a favorite. So a pair exists at most once, and one `get` finds it. */
export function pairId(user: User, other: { id: string }): string {
  return `${user.id}.${other.id}`;
}
