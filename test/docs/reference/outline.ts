// The order of the reference: its pages, their tasks, and the entries of each task.
//
// A type brings along those of its methods that are not named here. An export that is not named here
// goes to the end of its entry point's page.

export interface Outline {
  readonly introduction: string;
  /** By heading, the titles of its entries, separated by spaces. */
  readonly tasks: Readonly<Record<string, string>>;
}

/** Every other entry point is an adapter. */
export const PAGE_OF: Readonly<Record<string, string>> = {
  holdfast: "client",
  "holdfast/embedded": "embedded",
  "holdfast/testing": "testing",
};

/** What the title of a method calls its object. Default: the type's name, with a small first letter. */
export const RECEIVERS: Readonly<Record<string, string>> = {
  KvClient: "kv",
  TenantRecords: "collection",
  Transaction: "tx",
};

export const PAGES: Readonly<Record<string, Outline>> = {
  client: {
    introduction:
      "The exports of `holdfast`, except those for [collections](collections.md). In the examples, `kv` is the " +
      "client that {@link open} or {@link connect} returns, and `z` is zod. For an introduction, read " +
      "[the client library](../client.md).",
    tasks: {
      "Connect and close": "connect ConnectOptions kv.close KvClient",
      "Read and write a key":
        "kv.get Entry kv.put kv.putJson PutOptions Conditions Written kv.delete DeleteOptions Found " +
        "kv.expire ExpireOptions",
      "Increment and append": "kv.increment IncrementOptions Bounds Counter kv.append Appended",
      "Read and write many keys": "kv.getMany kv.putMany kv.deleteMany kv.deletePrefix",
      "List and count keys": "kv.scan ScanOptions kv.scanPage ScanPageOptions ScanPage kv.count CountOptions",
      "Build keys": "key kv.prefix",
      "Update atomically": "kv.transaction Transaction kv.atomic Atomic Committed",
      "Send messages": "kv.stream StreamOptions Stream ReadOptions StreamReader Message",
      "Follow changes": "kv.watch WatchOptions Watch Change kv.live LiveOptions LiveMap",
      "Take a lock": "kv.lock LockOptions Lock",
      "Handle errors and timeouts": "KvError attempt Attempt OperationOptions CommitOptions",
    },
  },
  collections: {
    introduction:
      "All examples use `users`, which the first one declares with zod. In the signatures, `Output` is a record, " +
      "as your schema returns it. The compiler also checks index names, `where` and patches against your " +
      "declaration. For an introduction, read [Collections](../collections.md).",
    tasks: {
      "Declare a collection": "kv.collection CollectionOptions SortedIndex IndexField collection.prepare Collection",
      "Write records":
        "collection.insert collection.update collection.upsert collection.put collection.delete " +
        "collection.insertMany RecordWriteOptions",
      "Read records": "collection.get collection.getMany collection.find RecordOptions",
      "List and count":
        "collection.list ListOptions RangeOptions RecordPage anyOf collection.iterate collection.watch " +
        "collection.count collection.all",
      "Separate tenants": "collection.tenant TenantRecords collection.tenants collection.clear",
      "Migrate and repair":
        "collection.prune collection.rewrite collection.check collection.repair CollectionProblem UpkeepOptions",
      "Types that follow from the schema":
        "NewRecord RecordPatch RecordUpdate RecordField IndexWhere ListWhere IndexBound AnyOf",
    },
  },
  embedded: {
    introduction: "The exports of `holdfast/embedded`. See also [Start without a server](../embedded.md).",
    tasks: { "Open a store": "open OpenOptions PortOptions" },
  },
  testing: {
    introduction: "The exports of `holdfast/testing`. [Testing](../testing.md) has examples.",
    tasks: { "Run a cluster": "startCluster ClusterOptions TestCluster", "Move the clock": "advanceClock" },
  },
  adapters: {
    introduction: "[Adapters](../adapters.md) and [Better Auth](../better-auth.md) have examples.",
    tasks: {},
  },
};
