// Records as the API shows them. The client batches concurrent reads, so a page needs no loader.
import { type Article, type Comment, pairId, type User } from "./collections.ts";
import type { Call } from "./http.ts";
import type { Page } from "./queries.ts";

export async function profileView({ var: { db, viewer } }: Call, user: User): Promise<object> {
  const follow = viewer && (await db.follows.get(pairId(viewer, user)));
  return { username: user.username, bio: user.bio, image: user.image, following: follow !== null };
}

async function authorView(c: Call, id: string): Promise<object | null> {
  const author = await c.var.db.users.get(id);
  return author && profileView(c, author);
}

export async function articleView(c: Call, { id, ...article }: Omit<Article, "body">): Promise<object> {
  const { db, viewer } = c.var;
  const [author, favorite, favoritesCount] = await Promise.all([
    authorView(c, article.author),
    viewer && db.favorites.get(pairId(viewer, { id })),
    db.favorites.count("on", { article: id }),
  ]);
  return { ...article, author, favorited: favorite !== null, favoritesCount };
}

export async function pageView(c: Call, [{ items }, articlesCount]: Page): Promise<object> {
  const articles = await Promise.all(items.map(({ body: _, ...summary }) => articleView(c, summary)));
  return { articles, articlesCount };
}

export async function commentView(c: Call, { id, author, body, createdAt, updatedAt }: Comment): Promise<object> {
  return { id: Number(id), body, createdAt, updatedAt, author: await authorView(c, author) };
}
