// Batches the answers to plain puts, deletes, gets and increments, and sends them as one line per
// iteration of the event loop. Only clients that asked for such lines in their hello get them. The
// format is in shared/protocol/compact.ts.
import { valueWeight, type Version, type WireValue } from "../../../shared/model/record.ts";
import type { ClientNumber } from "../sequencer/operation.ts";
import type { Lifetime } from "../sequencer/apply-update.ts";

/** Larger values are sent by themselves, so that small answers do not wait for them. */
const VALUE_BYTES_MAX = 16 * 1024;
/** A line of this size is sent at once. It stays far below the longest line that clients accept. */
const LINE_BYTES_MAX = 64 * 1024;

interface CompactLine {
  readonly written: number[];
  readonly values: (number | WireValue | true | null | readonly [expiresAt: number, ttlMs: number])[];
  bytes: number;
}

export class CompactAnswers {
  readonly #sendMessage: (client: ClientNumber, message: object) => void;
  readonly #clients = new Set<ClientNumber>();
  readonly #lines = new Map<ClientNumber, CompactLine>();

  constructor(send: (client: ClientNumber, message: object) => void) {
    this.#sendMessage = send;
  }

  /** The client understands compact lines. */
  enable(client: ClientNumber): void {
    this.#clients.add(client);
  }

  disconnected(client: ClientNumber): void {
    this.#clients.delete(client);
    this.#lines.delete(client);
  }

  /** Adds the answer to a write. Returns false if the client needs an ordinary answer. */
  written(client: ClientNumber, id: number, [epoch, number]: Version): boolean {
    if (!this.#clients.has(client)) return false;
    this.#lineOf(client).written.push(id, epoch, number);
    return true;
  }

  /**
   * Adds the answer to a get or an increment. Returns false if the client needs an ordinary answer.
   */
  found(
    client: ClientNumber,
    id: number,
    { origin: [epoch, number], value }: { readonly origin: Version; readonly value: WireValue | null },
    lifetime: Lifetime | undefined,
  ): boolean {
    if (!this.#clients.has(client)) return false;
    const bytes = valueWeight(value);
    if (bytes > VALUE_BYTES_MAX) return false;
    const line = this.#lineOf(client);
    line.values.push(id, epoch, number, value, lifetime ? [lifetime.expiresAt, lifetime.ttlMs] : 0);
    line.bytes += bytes;
    if (line.bytes >= LINE_BYTES_MAX) this.#sendLine(client, line);
    return true;
  }

  /** Sends everything. Called at the end of an iteration. */
  flush(): void {
    for (const [client, line] of this.#lines) this.#sendLine(client, line);
  }

  #lineOf(client: ClientNumber): CompactLine {
    const known = this.#lines.get(client);
    if (known) return known;
    const line: CompactLine = { written: [], values: [], bytes: 0 };
    this.#lines.set(client, line);
    return line;
  }

  #sendLine(client: ClientNumber, { written, values }: CompactLine): void {
    this.#lines.delete(client);
    this.#sendMessage(client, {
      status: "ok",
      ...(written.length > 0 && { written }),
      ...(values.length > 0 && { values }),
    });
  }
}
