// The issues as a collection of MongoDB, through its own driver. Nothing is validated.
import { inBatches } from "../load/turn-batches.ts";
import type { Target } from "../systems/driver.ts";
import { connectMongo } from "../systems/mongodb-store.ts";
import { type Found, type Issue, type IssueStore, lengthOf, PAGE_RECORDS } from "./issues.ts";

/** What we use of the driver. */
interface Documents {
  createIndex(fields: object, options?: object): Promise<unknown>;
  insertOne(document: object): Promise<unknown>;
  insertMany(documents: readonly object[], options: object): Promise<unknown>;
  findOne(filter: object): Promise<Found | null>;
  findOneAndUpdate(filter: object, update: object, options: object): Promise<Found | null>;
  find(filter: object, options?: object): AsyncIterable<Found> & { toArray(): Promise<Found[]> };
  countDocuments(filter: object): Promise<number>;
}

/** A write is on two disks. A read asks only the primary, for what a majority has. */
const CONCERNS = "w=majority&journal=true&readConcernLevel=majority";
const UPDATED = { returnDocument: "after" };

const documentOf = ({ id, ...fields }: Issue): object => ({ _id: id, ...fields });

export async function onMongo({ address }: Target): Promise<IssueStore> {
  const client = await connectMongo(address, CONCERNS);
  const db = client.db("bench");
  return async (name) => {
    const issues = db.collection(name) as Documents;
    await issues.createIndex({ project: 1, slug: 1 }, { unique: true });
    await issues.createIndex({ project: 1, status: 1, rank: 1 });
    const load = (all: Iterable<Issue>): Promise<unknown> =>
      issues.insertMany(Array.from(all, documentOf), { ordered: false });
    const page = (filter: object, sort: object): Promise<Found[]> =>
      issues.find(filter, { sort, limit: PAGE_RECORDS }).toArray();
    return {
      build: () => issues.createIndex({ owner: 1, createdAt: 1 }),
      load,
      get: (_id) => issues.findOne({ _id }),
      find: (project, slug) => issues.findOne({ project, slug }),
      page: (group, from) => page({ ...group, rank: { $gte: from } }, { rank: 1 }),
      feed: (owners) => page({ owner: { $in: owners } }, { createdAt: -1 }),
      count: (group) => issues.countDocuments(group),
      all: () => lengthOf(issues.find({})),
      update: (_id, rank) => issues.findOneAndUpdate({ _id }, { $set: { rank } }, UPDATED),
      bump: (_id) => issues.findOneAndUpdate({ _id }, { $inc: { rank: 1 } }, UPDATED),
      insert: (issue) => issues.insertOne(documentOf(issue)),
      commit: inBatches((some: readonly Issue[]) => load(some).then(() => some)),
      bytes: async () => {
        await client.db("admin").command({ fsync: 1 });
        return Number((await db.command({ dbStats: 1 }))["totalSize"]);
      },
    };
  };
}
