// The rows of the Redis port, beside Redis.
import assert from "node:assert/strict";
import { checkAnswer, checkList, countText, type DataSet, FEW, keysOf, LARGE_BYTES, listOf, valueFor } from "./data.ts";
import type { Command, RedisConnection } from "./redis-connection.ts";
import { type Job, type Sides, type Task, task } from "./task.ts";

/** `CONNECTIONS` of them. A row without pipelines uses the first. */
export type Connections = readonly [RedisConnection, ...RedisConnection[]];

export const CONNECTIONS = 50;
const PIPELINE = 16;
/**
 * A smaller data set gets fewer connections, and so does a command with several keys. On a slow
 * machine, a longer queue would outlast the port's timeout.
 */
const KEYS_PER_CONNECTION = 1_000;
/** Each connection writes keys of its own, so that every reply is known. */
const OWN_KEYS = 200;
/** Our DBSIZE is an estimate above 10,000 keys. */
const DBSIZE_TOLERANCE = 0.2;
const RATE_LIMIT =
  "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 600) end return n";

/** A command with its right reply. */
type Exchange = readonly [command: Command, reply: string | number];
/** @param visit How often the row has come to this key, from 1. */
type Visit = (key: string, visit: number) => Exchange;

/** It needs a store that holds only the data set. */
export function dbsizeTask(sides: Sides<Connections>, { keys }: DataSet): Task {
  return task("port: DBSIZE", sides, ([connection]) => ({
    call: async () => {
      const size = Number(await connection.send(["DBSIZE"]));
      assert.ok(Math.abs(size / keys.length - 1) <= DBSIZE_TOLERANCE, `expected about ${keys.length}, got ${size}`);
    },
  }));
}

export function portTasks(sides: Sides<Connections>, data: DataSet): Task[] {
  return [...readingTasks(sides, data), ...containerTasks(sides, data), ...pipelineTasks(sides, data)];
}

function readingTasks(sides: Sides<Connections>, data: DataSet): Task[] {
  return [
    ...[FEW, data.orders.length / 10].map((count) =>
      task(`port: MGET, ${countText(count)} keys`, sides, ([connection]) => {
        const keys = data.orders.slice(0, count);
        const values = keys.map((key) => valueFor(key));
        return { call: async () => checkList(await connection.send(["MGET", ...keys]), values) };
      }),
    ),
    task("port: GET 100 kB", sides, async ([connection]) => {
      const value = valueFor("large", LARGE_BYTES);
      await connection.send(["SET", "large", value]);
      return { call: () => exchange(connection, [["GET", "large"], value]) };
    }),
  ];
}

function containerTasks(sides: Sides<Connections>, { orders: members }: DataSet): Task[] {
  const size = countText(members.length);
  const fillHash = (connection: RedisConnection, key: string, count: number): Promise<unknown> =>
    connection.send(["HSET", key, ...keysOf("field:", count).flatMap((field) => [field, `of-${field}`])]);
  return [
    ...[FEW, members.length].map((count) =>
      task(`port: HGET among ${countText(count)} fields`, sides, async ([connection]) => {
        const key = `hash:${count}`;
        await fillHash(connection, key, count);
        let calls = 0;
        return {
          call: () => {
            const field = `field:${calls++ % count}`;
            return exchange(connection, [["HGET", key, field], `of-${field}`]);
          },
        };
      }),
    ),
    task(`port: HSET among ${size} fields`, sides, async ([connection]) => {
      await fillHash(connection, "hash", members.length);
      let calls = 0;
      const field = (): string => `field:${calls % members.length}`;
      return {
        call: () => {
          calls++;
          return exchange(connection, [["HSET", "hash", field(), String(calls)], 0]);
        },
        check: () => exchange(connection, [["HGET", "hash", field()], String(calls)]),
      };
    }),
    task(`port: ZRANGE, ${FEW} of ${size} members`, sides, async ([connection]) => {
      await connection.send(["ZADD", "ranking", ...members.flatMap((member, score) => [String(score), member])]);
      const first = members.slice(0, FEW);
      return { call: async () => checkList(await connection.send(["ZRANGE", "ranking", "0", String(FEW - 1)]), first) };
    }),
  ];
}

function pipelineTasks(sides: Sides<Connections>, { keys }: DataSet): Task[] {
  const row = (name: string, timed: Visit, readBack?: Visit, keysOfCommand = 1): Task => {
    const count = Math.ceil(keys.length / KEYS_PER_CONNECTION / keysOfCommand);
    return task(`port: ${name}, pipelined`, sides, (all) => pipelining(all.slice(0, count), name, timed, readBack));
  };
  const valueOf = (key: string, visit: number): string => valueFor(`${key}.${visit}`);
  let gets = 0;
  return [
    row("GET", () => {
      const key = keys[gets++ % keys.length] as string;
      return [["GET", key], valueFor(key)];
    }),
    row(
      "SET",
      (key, visit) => [["SET", key, valueOf(key, visit)], "OK"],
      (key, visit) => [["GET", key], valueOf(key, visit)],
    ),
    row("INCR", (key, visit) => [["INCR", key], visit]),
    row("EVAL", (key, visit) => [["EVAL", RATE_LIMIT, "1", key], visit]),
    row(
      "HSET",
      (key, visit) => [["HSET", key, "field", valueOf(key, visit)], visit === 1 ? 1 : 0],
      (key, visit) => [["HGET", key, "field"], valueOf(key, visit)],
    ),
    row(
      `MSET of ${FEW} keys`,
      (key, visit) => {
        const words = ["MSET"];
        const value = valueOf(key, visit);
        for (let index = 0; index < FEW; index++) words.push(`${key}:${index}`, value);
        return [words, "OK"];
      },
      (key, visit) => [["GET", `${key}:${FEW - 1}`], valueOf(key, visit)],
      FEW,
    ),
  ];
}

function pipelining(connections: readonly RedisConnection[], name: string, timed: Visit, readBack?: Visit): Job {
  const [command = ""] = name.split(" ");
  const callers = connections.map((connection, index) => ({ connection, prefix: `${command}:${index}:`, sent: 0 }));
  const visit = (of: Visit, prefix: string, number: number): Exchange =>
    of(prefix + (number % OWN_KEYS), Math.floor(number / OWN_KEYS) + 1);
  const idle = [...callers];
  return {
    inFlight: callers.length,
    operations: PIPELINE,
    call: async () => {
      const caller = idle.pop();
      assert.ok(caller);
      const exchanges = listOf(PIPELINE, () => visit(timed, caller.prefix, caller.sent++));
      const replies = await caller.connection.pipeline(exchanges.map(([words]) => words));
      for (const [index, [, reply]] of exchanges.entries()) checkAnswer(replies[index], reply);
      idle.push(caller);
    },
    check: () =>
      readBack &&
      Promise.all(
        callers.map(({ connection, prefix, sent }) => exchange(connection, visit(readBack, prefix, sent - 1))),
      ),
  };
}

async function exchange(connection: RedisConnection, [command, reply]: Exchange): Promise<void> {
  checkAnswer(await connection.send(command), reply);
}
