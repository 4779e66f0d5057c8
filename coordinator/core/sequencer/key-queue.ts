// One queue for each key (C3): first come, first served. Requests that wait next to each other take
// one turn together (turn.ts), and have the lock of the key until it ends.
//
// A turn that only reads gives the lock back when it begins. Then only its own connections wait for
// its end, so that their requests keep their order.
import { TransientMap } from "../../../shared/timers.ts";
import { type ClientNumber, type ReadOperation, RECOVERY, type WriteOperation } from "./operation.ts";

/** Something that needs the lock of a key. */
export interface KeyTask {
  readonly operation: Pick<ReadOperation | WriteOperation, "type" | "key" | "slot" | "client">;
  readonly answered: boolean;
  /** Whether it can take its turn together with its neighbours in the queue. */
  readonly joins: boolean;
  /**
   * Its turn has come. At the end, `release` has to be called once.
   * @param together The tasks of this turn, in order
   */
  start(together: readonly KeyTask[]): void;
  /**
   * Whether it belongs to a transaction that is committed, but has not written the key yet (T4).
   */
  readonly isCommitted?: boolean;
  /** Somebody waits for the lock that it has. */
  readonly wanted?: (() => void) | undefined;
  /**
   * Takes the lock over before its holder has written the key (T11).
   * @returns false if it has to wait
   */
  follow?(holder: KeyTask): boolean;
}

const NOBODY: readonly KeyTask[] = [];
/** Tasks that can take one turn. */
const TOGETHER_MAX = 256;

export class KeyQueues {
  /**
   * Who has the lock of each key. Most keys are wanted by one task at a time, and need no queue.
   */
  readonly #holders = new TransientMap<string, KeyTask | KeyQueue>();
  readonly #mayBegin: (task: KeyTask, reading: readonly KeyTask[]) => boolean;

  /**
   * @param mayBegin Gets a task, and the tasks that read its key now. When it becomes true for another
   *   reason, call `proceedAll`
   */
  constructor(mayBegin: (task: KeyTask, reading: readonly KeyTask[]) => boolean) {
    this.#mayBegin = mayBegin;
  }

  /** Whether a task has the lock or waits for it. */
  busy(key: string): boolean {
    return this.#holders.has(key);
  }

  /** Whether this client has an unfinished write of the key. */
  hasWriteOf(key: string, client: ClientNumber): boolean {
    return this.#tasksOf(key).some(
      ({ operation, answered }) => operation.client === client && operation.type === "write" && !answered,
    );
  }

  /** Whether somebody waits for the lock of a key. */
  isWanted(key: string): boolean {
    const holder = this.#holders.get(key);
    return holder instanceof KeyQueue && holder.waiting.length > 0;
  }

  /** Whether a committed transaction has not written the key yet. */
  hasCommitted(key: string): boolean {
    return this.#tasksOf(key).some(({ isCommitted }) => isCommitted === true);
  }

  /** Starts the task when its turn comes: at once, or later. */
  acquire(task: KeyTask): void {
    const { key, client } = task.operation;
    if (!this.#holders.has(key) && this.#mayBegin(task, NOBODY)) {
      this.#holders.set(key, task);
      return task.start([task]);
    }
    const queue = this.#queueOf(key);
    // What ends the transactions of an earlier leader goes before everybody else (T7).
    const others = client === RECOVERY ? queue.waiting.findIndex((other) => other.operation.client !== RECOVERY) : -1;
    queue.waiting.splice(others < 0 ? queue.waiting.length : others, 0, task);
    this.#proceed(key);
    if (queue.waiting.length > 0) queue.active[0]?.wanted?.();
  }

  /** The transaction that has the lock is committed. */
  committed(key: string): void {
    this.#proceed(key);
  }

  /** The turn that has the lock only reads. The next one may begin. */
  share(key: string): void {
    const queue = this.#queueOf(key);
    queue.reading.push(...queue.active);
    queue.active = [];
    this.#proceed(key);
  }

  /**
   * The turn of these tasks has ended.
   * @param again The tasks that need another turn. They go before all that wait
   */
  release(key: string, tasks: readonly KeyTask[], again: readonly KeyTask[] = []): void {
    const queue = this.#holders.get(key);
    if (!(queue instanceof KeyQueue)) return void this.#holders.delete(key);
    if (queue.active[0] === tasks[0]) queue.active = [];
    else queue.reading = queue.reading.filter((task) => !tasks.includes(task));
    queue.waiting.unshift(...again);
    this.#proceed(key);
  }

  /** Tasks of any key may be able to begin now. */
  proceedAll(): void {
    const keys = Array.from(this.#holders.entries(), ([key]) => key);
    for (const key of keys) this.#proceed(key);
  }

  /** Removes a waiting task. @returns false if its turn has begun */
  withdraw(task: KeyTask): boolean {
    const { key } = task.operation;
    const holder = this.#holders.get(key);
    const place = holder instanceof KeyQueue ? holder.waiting.indexOf(task) : -1;
    if (!(holder instanceof KeyQueue) || place < 0) return false;
    holder.waiting.splice(place, 1);
    this.#proceed(key);
    return true;
  }

  #tasksOf(key: string): readonly KeyTask[] {
    const holder = this.#holders.get(key);
    if (holder instanceof KeyQueue) return [...holder.active, ...holder.waiting];
    return holder === undefined ? [] : [holder];
  }

  #queueOf(key: string): KeyQueue {
    const holder = this.#holders.get(key);
    if (holder instanceof KeyQueue) return holder;
    const queue = new KeyQueue(holder ? [holder] : []);
    this.#holders.set(key, queue);
    return queue;
  }

  /** Begins the next turn, if nobody has the lock, or passes it on. */
  #proceed(key: string): void {
    const queue = this.#holders.get(key);
    if (!(queue instanceof KeyQueue)) return;
    const { active, reading, waiting } = queue;
    const [first] = waiting;
    const [holder] = active;
    if (holder) {
      if (!first?.follow || !this.#mayBegin(first, reading) || !first.follow(holder)) return;
      queue.active = waiting.splice(0, 1);
      return first.start(queue.active);
    }
    if (!first) return void (reading.length === 0 && this.#holders.delete(key));
    const mayJoin = (task: KeyTask): boolean =>
      (task === first || (task.joins && first.joins)) && this.#mayBegin(task, reading);
    const end = waiting.slice(0, TOGETHER_MAX).findIndex((task) => !mayJoin(task));
    if (end === 0) return;
    queue.active = waiting.splice(0, end < 0 ? TOGETHER_MAX : end);
    first.start(queue.active);
  }
}

/** The tasks of a key that more than one task wanted. */
class KeyQueue {
  /** The tasks that have the lock. */
  active: readonly KeyTask[];
  /** Tasks that read without the lock. */
  reading: KeyTask[] = [];
  waiting: KeyTask[] = [];

  constructor(active: readonly KeyTask[]) {
    this.active = active;
  }
}
