// Scripted scenarios for ranges in transactions (R).
import type { KvClient, StandardSchema } from "../../../shared/client/client.ts";
import { randomId } from "../../../shared/client/streams/format.ts";
import { ATOMIC_BATCH_KEYS } from "../../../shared/limits.ts";
import { journalNames } from "../../../shared/model/journal.ts";
import { chunkOf, headKey, lockKey } from "../../../shared/model/stream.ts";
import { rangeVersion } from "../../../shared/protocol/range-check.ts";
import { sleep } from "../workloads/application.ts";
import type { Message, Passing } from "../world/network.ts";
import { withClient } from "./client-library.ts";
import { readerAt } from "./direct-reads.ts";
import { retryFields } from "./retries.ts";
import {
  A,
  B,
  C,
  expirySweep,
  FIRST,
  KEY,
  resultOf,
  type Script,
  type ScriptedCluster,
  type Scripts,
  step,
  writes,
} from "./script.ts";

const CONFLICT = "CONDITION_FAILED";
const REFUSED = { withRule: CONFLICT, withoutRule: "ok" };
/** Too many for the fast path of an embedded store. */
const MANY_KEYS = ATOMIC_BATCH_KEYS + 1;
const ALONE = { alone: true, members: 1 };

/** The check that a partition has exactly these keys. */
function has(prefix: string, ...keys: string[]): Message {
  return { key: prefix, from: "", version: rangeVersion(prefix, keys) };
}

function put(key: string): Message {
  return { op: "put", key, value: "1" };
}

function commit(checks: readonly Message[], ...keys: string[]): Message {
  return { op: "atomic", checks, changes: keys.map(put) };
}

function listings(prefix: string): (passing: Passing) => boolean {
  return ({ message }) =>
    ((message["ops"] ?? []) as { range?: Message }[]).some(({ range }) => range?.["from"] === prefix);
}

function journalOf(cluster: ScriptedCluster, key: string): string {
  return journalNames(cluster.world.leader!.core!.state!.seed)(cluster.slotOf(key));
}

/** Gives the script two partitions, which share no slot with each other or with `KEY`. */
function withRooms(run: (cluster: ScriptedCluster, room: string, other: string) => unknown): Script["run"] {
  return (cluster) => {
    const rooms = Array.from({ length: 20 }, (_, index) => `room ${index}~`);
    const bySlot = new Map(rooms.map((room) => [cluster.slotOf(room), room]));
    bySlot.delete(cluster.slotOf(KEY));
    const [room = "", other = ""] = bySlot.values();
    cluster.must(commit([], "first commit"));
    cluster.put("old");
    cluster.world.runFor(3_000);
    return run(cluster, room, other);
  };
}

/** Ann and Bob each book a room if one is empty: the same, or else the one that the other books. */
function race(isCrossed: boolean, keys = 1): Script {
  return {
    run: withRooms((cluster, room, other) => {
      const second = isCrossed ? other : room;
      const booking = (key: string): string[] => Array.from({ length: keys }, (_, index) => key + index);
      const commits = [
        commit([has(room)], ...booking(`${second}ann`)),
        commit([has(second)], ...booking(`${room}bob`)),
      ];
      const listBoth = cluster.hold(step("list"));
      const answers = commits.map((message) => cluster.send(message));
      cluster.world.runFor(20);
      listBoth();
      return answers.filter((answer) => resultOf(answer()) === "ok").length;
    }),
    withRule: 1,
    withoutRule: 2,
  };
}

/** "If the room is empty, put KEY" is under way. A booking is confirmed, and then KEY is read. */
function overtaken(by: "put" | "commit"): Script {
  return {
    run: withRooms((cluster, room) => {
      const readers = [A, B].map((node) => readerAt(cluster, node));
      const release = cluster.hold(writes({ key: journalOf(cluster, KEY) }));
      const answer = cluster.send(commit([has(room)], KEY));
      cluster.world.runFor(50);
      if (by === "commit") cluster.drop(writes({ key: `${room}ann` }));
      cluster.must(by === "commit" ? commit([], `${room}ann`) : put(`${room}ann`));
      const read = readers.map((reader) => reader());
      release();
      return [...read, resultOf(answer())];
    }),
    withRule: ["old", "old", CONFLICT],
    withoutRule: ["old", "old", "ok"],
  };
}

/** The room has another key than the one that was read. */
const SWAPPED: Script = {
  run: withRooms((cluster, room) => {
    cluster.must(put(`${room}bob`));
    return resultOf(cluster.ask(commit([has(room, `${room}ann`)], KEY)));
  }),
  ...REFUSED,
};

/** In an embedded store, a put into the range waits for the disk. */
function besideSlowPut(fields: Message): Script {
  return {
    ...ALONE,
    run: withRooms((cluster, room) => {
      cluster.node(A).stallDisk(100);
      cluster.send({ ...put(`${room}ann`), ...fields });
      cluster.world.runFor(20);
      return resultOf(cluster.ask(commit([has(room)], KEY)));
    }),
    ...REFUSED,
  };
}

/** The scan of the next run deletes the key. */
const EXPIRED: Script = {
  run: withRooms((cluster, room) => {
    cluster.drop(expirySweep);
    cluster.must({ ...put(`${room}ann`), ttlMs: 100 });
    cluster.world.runFor(200);
    const first = cluster.ask(commit([has(room, `${room}ann`)], KEY));
    const keys = cluster.must({ op: "scan", prefix: room })["keys"] as string[];
    return [first, cluster.ask(commit([has(room, ...keys)], KEY))].map(resultOf);
  }),
  withRule: [CONFLICT, "ok"],
  withoutRule: ["ok", "ok"],
};

/** Two transactions of the library book a room if it is empty, and add a message. */
function libraryRace(cluster: ScriptedCluster): Promise<unknown> {
  const book = (kv: KvClient, guest: string): Promise<void> =>
    kv.transaction(async (tx) => {
      if ((await tx.scan({ prefix: "room~" }).next()).done === true) tx.put(`room~${guest}`, "1");
      tx.add(kv.stream("log"), guest);
    });
  return withClient(cluster, async (kv) => {
    cluster.delay(30, writes()); // both queue behind the first add
    await Promise.all([kv.stream("log").add("first"), book(kv, "ann"), book(kv, "bob")]);
    return (await kv.count({ prefix: "room~" })).count;
  });
}

interface Booking {
  readonly id: string;
  readonly room: string;
  readonly at: number;
}

/** The same in a collection, whose schema hides its fields, and stores the room in lower case. */
function collectionRace(room: string, bounds: { readonly from?: number; readonly to?: number }): Script {
  const validate = (given: unknown) => ({
    value: { ...(given as Booking), room: (given as Booking).room.toLowerCase() },
  });
  const schema: StandardSchema<Booking> = { "~standard": { version: 1, validate } };
  const race = async (kv: KvClient): Promise<number> => {
    const bookings = kv.collection("bookings", { schema, indexes: { byRoom: { by: ["room"], sort: ["at"] } } });
    await bookings.prepare();
    const book = (id: string): Promise<void> =>
      kv.transaction(async (tx) => {
        const taken = await bookings.count("byRoom", { room }, { ...bounds, tx });
        await sleep(50); // both have counted
        if (taken === 0) await bookings.insert({ id, room, at: 9 }, { tx });
      });
    await Promise.all([book("ann"), book("bob")]);
    return await bookings.count("byRoom", { room });
  };
  return { run: (cluster) => withClient(cluster, race), withRule: 1, withoutRule: 2 };
}

export const RANGE_SCRIPTS: Scripts = {
  R1: { run: libraryRace, withRule: 1, withoutRule: 2 },
  R2: SWAPPED,

  "R2-retry": {
    run: withRooms((cluster, room) => {
      const first = { ...commit([has(room)], `${room}ann`), operation: "ann!1" };
      const retry = { ...first, ...retryFields(cluster) };
      cluster.must(first);
      cluster.failOver();
      const lost = { ...retry, ...commit([has(room)], `${room}bob`), operation: "bob!1" };
      return [retry, lost].map((message) => resultOf(cluster.ask(message)));
    }),
    withRule: ["ok", CONFLICT],
    withoutRule: [CONFLICT, CONFLICT],
  },

  "R3-intent": overtaken("put"),
  "R3-again": overtaken("put"),

  // A key hops between two ranges, so that each of four listings misses it.
  "R3-versions": {
    run: withRooms((cluster, room, other) => {
      const hop = (from: string, to: string): void => {
        cluster.world.runFor(20);
        cluster.must(put(`${to}ann`));
        cluster.must({ op: "delete", key: `${from}ann` });
        cluster.world.runFor(20);
      };
      cluster.must(put(`${other}ann`));
      const listOther = cluster.hold(listings(other));
      const answer = cluster.send(commit([has(room), has(other)]));
      hop(other, room);
      const listRoom = cluster.hold(listings(room));
      listOther();
      hop(room, other);
      listRoom();
      return resultOf(answer());
    }),
    ...REFUSED,
  },

  // A key is there when the intent is stored. It is deleted and purged before the second listing.
  "R3-purged": {
    collectAfterMs: 1_000,
    run: withRooms((cluster, room) => {
      const key = `${room}ann`;
      const storeIntent = cluster.hold(writes({ key: journalOf(cluster, KEY) }));
      const answer = cluster.send({ ...commit([has(room)], KEY), timeoutMs: 60_000 });
      cluster.world.runFor(50);
      cluster.must(put(key));
      const listAgain = cluster.drop(listings(room));
      storeIntent();
      cluster.world.runFor(50);
      cluster.must({ op: "delete", key });
      cluster.world.runUntil(() => [A, B, C].every((node) => cluster.stored(node, key) === undefined));
      listAgain();
      return resultOf(answer());
    }),
    ...REFUSED,
  },

  // The leader stores Ann's intent and stalls. Bob books at its successor, and then it resumes.
  "R3-dropped": {
    run: withRooms((cluster, room) => {
      const { world } = cluster;
      const { process } = world.leader!;
      cluster.startStandby();
      const answer = cluster.send({ ...commit([has(room)], `${room}ann`), timeoutMs: 30_000 });
      cluster.runUntilSent(writes());
      const release = cluster.hold(listings(room));
      world.runFor(50);
      process.pause();
      release();
      world.runUntil(() => world.leader !== undefined);
      cluster.must({ op: "scan", prefix: room });
      cluster.ask(commit([has(room)], `${room}bob`));
      process.resume();
      const isConfirmed = resultOf(answer()) === "ok";
      world.runFor(2_000);
      return { isConfirmed, ann: cluster.get(`${room}ann`), bob: cluster.get(`${room}bob`) };
    }),
    withRule: { isConfirmed: false, ann: "NOT_FOUND", bob: "1" },
    withoutRule: { isConfirmed: false, ann: "1", bob: "NOT_FOUND" },
  },

  R4: race(false),
  "R4-crossed": race(true),
  "R4-late": overtaken("commit"),

  "R4-reader": {
    run: withRooms((cluster, room) => {
      cluster.drop(writes({ key: `${room}ann` }));
      cluster.must(commit([], `${room}ann`));
      return resultOf(cluster.ask(commit([has(room)])));
    }),
    ...REFUSED,
  },

  // Only the first replica, which every listing asks, has a put of the previous leader.
  R5: {
    run: withRooms((cluster, room) => {
      const { world } = cluster;
      const [first] = world.leader!.core!.state!.slots[cluster.slotOf(room)]!.members;
      cluster.drop(writes({ from: FIRST, to: [A, B, C].filter((_node, index) => "ABC"[index] !== first) }));
      cluster.send(put(`${room}ann`));
      world.runFor(50);
      cluster.drop(step("digest"));
      cluster.failOver();
      world.runFor(500);
      return resultOf(cluster.ask(commit([has(room)], KEY)));
    }),
    withRule: "ok",
    withoutRule: CONFLICT,
  },

  "R5-expired": EXPIRED,

  // Ann's intent reaches all nodes, her record only the first, and its removal none.
  R6: {
    run: withRooms((cluster, room, other) => {
      const isJournal = writes({ from: FIRST, key: journalOf(cluster, room) });
      let count = 0;
      cluster.drop((passing) => isJournal(passing) && ++count > 4);
      cluster.ask({ ...commit([has(other)], `${room}ann`), timeoutMs: 300 });
      cluster.world.runFor(50);
      cluster.ask(commit([has(room)], `${other}bob`));
      cluster.failOver();
      cluster.world.runFor(2_000);
      return [cluster.get(`${room}ann`), cluster.get(`${other}bob`)];
    }),
    withRule: ["1", "NOT_FOUND"],
    withoutRule: ["1", "1"],
  },

  R7: { ...race(false, MANY_KEYS), ...ALONE },

  "R7-busy": besideSlowPut({}),
  "R7-line": besideSlowPut({ report: true }),

  // A large commit has journals. That of the room is stored, and the other one is under way.
  "R7-journal": {
    ...ALONE,
    run: withRooms((cluster, room, other) => {
      const large = { ...put(KEY), value: "x".repeat(70_000) };
      const isJournal = writes({ key: journalOf(cluster, KEY) });
      const answer = cluster.send({ op: "atomic", checks: [has(other)], changes: [put(`${room}ann`), large] });
      cluster.runUntilSent(isJournal);
      const release = cluster.hold(isJournal);
      cluster.world.runFor(50);
      const rival = cluster.ask(commit([has(room)], `${other}bob`));
      release();
      return [answer(), rival].map(resultOf);
    }),
    withRule: ["ok", CONFLICT],
    withoutRule: ["ok", "ok"],
  },

  "R7-expired": { ...EXPIRED, ...ALONE },
  "R7-at-once": { ...SWAPPED, ...ALONE },
  "R8-empty": collectionRace("attic", { from: 9, to: 11 }),
  "R8-spelling": collectionRace("ATTIC", {}),
  "R8-batch": { run: libraryRace, withRule: 1, withoutRule: 2 },

  // The second add waits for the first, and the third could join it (S8).
  "R8-group": {
    run: withRooms((cluster, room) => {
      const changes = [{ op: "add", key: headKey("log"), count: 1, value: chunkOf(randomId(), ["1"]), ttlMs: 60_000 }];
      const add = (...ranges: Message[]): (() => Message) =>
        cluster.send({ op: "atomic", checks: [{ key: lockKey("log"), version: null }, ...ranges], changes });
      cluster.must(put(`${room}ann`));
      cluster.delay(30, writes());
      return [add(), add(), add(has(room))].map((answer) => resultOf(answer()));
    }),
    withRule: ["ok", "ok", CONFLICT],
    withoutRule: ["ok", "ok", "ok"],
  },
};
