// A model of retries (C8): one key on three replicas. A client pipelines two writes, and retries
// each until it has an answer. Another client writes once, reads repair the key, and leaders change.
//
// The search for a first attempt, the takeover and the updates are the real code. A batch is one
// step, which reads any quorum and reaches any replicas. The table of outcomes has always forgotten
// an operation, which is its worst case. No attempt arrives after a later one (C14).
//
// No write may take effect twice, after a later one of its client, or although it was refused. A
// confirmed one is on as many replicas as its level promises.
import { applyUpdate, isExpired } from "../../coordinator/core/sequencer/apply-update.ts";
import { earliestOf, firstAttempt } from "../../coordinator/core/retries/first-attempt.ts";
import { agreedAmong, highestOf } from "../../coordinator/core/sequencer/replica-io.ts";
import { Takeover } from "../../coordinator/core/retries/takeover.ts";
import { compare, equal, type Version } from "../../shared/model/record.ts";
import type { ReadResult } from "../../shared/protocol/node-messages.ts";
import type { RequestOf, UpdateName } from "../../shared/protocol/operations.ts";
import type { Update } from "../coordinator/core/sequencer/key-bench.ts";
import { isOff } from "../simulation/mutants/switches.ts";
import type { Model, Step } from "./explore.ts";

export interface Scope {
  /** The key is absent at first. */
  readonly earlier: Update;
  readonly later: Update;
  /** Of the other client. A plain put does not read the key. */
  readonly other: Update;
  /** Attempts of all three that reach a leader. */
  readonly attempts: number;
  readonly failovers: number;
}

const NAMES = ["earlier", "later", "other"] as const;
type Name = (typeof NAMES)[number];

type Stored = ReadResult & { readonly origin: Version; readonly operation: Name | "" };

interface Call {
  status: "new" | "lost" | "confirmed" | "refused";
  /** At the present leader, like `retries`. */
  hasArrived: boolean;
  retries: number;
  /** The origin with which it has taken effect. */
  effect: Version | null;
}

interface State {
  replicas: Stored[];
  calls: Record<Name, Call>;
  attempts: number;
  latest: Version;
  inDoubt: Stored | null;
  /** The first origin that the leader has passed to `Takeover.replaced`. */
  replaced: Version | null;
  violation: string | undefined;
}

/** By their places in `State.replicas`. */
type Replicas = readonly number[];

/** What the network does to one batch. */
interface Fate {
  readonly read: Replicas;
  /** None: all of them refuse the write. */
  readonly written: Replicas;
  readonly isAnswered: boolean;
}

const KEY = "k";
const FIRST_EPOCH = 2;
const NOW = { time: 100, valueBytesMax: 100 };
const ALL: Replicas = [0, 1, 2];
const QUORUMS = ALL.map((absent) => ALL.filter((place) => place !== absent));
const QUORUM = 2;
const FATES: readonly Fate[] = QUORUMS.flatMap((read) =>
  [[], [0], [1], [2], ...QUORUMS, ALL].flatMap((written) =>
    (written.length < QUORUM ? [false] : [false, true]).map((isAnswered) => ({ read, written, isAnswered })),
  ),
);
const DELETED: Stored = { status: "ok", version: [1, 1], origin: [1, 1], operation: "", value: null, expiresAt: 0 };

export function retriesModel(scope: Scope): Model<State> {
  const call: Call = { status: "new", hasArrived: false, retries: 0, effect: null };
  return {
    initial: {
      replicas: ALL.map(() => DELETED),
      calls: { earlier: call, later: call, other: call },
      attempts: 0,
      latest: [FIRST_EPOCH, 0],
      inDoubt: null,
      replaced: null,
      violation: undefined,
    },
    next: (state, step) => next(scope, state, step),
    normalize: ({ replicas }) => void replicas.sort((a, b) => compare(a.version, b.version)),
  };
}

function next(scope: Scope, now: State, step: Step<State>): void {
  const act = (label: string, change: (state: State) => unknown): void =>
    step(label, (state) => {
      change(state);
      return state.violation;
    });
  if (now.latest[0] < FIRST_EPOCH + scope.failovers) act("failover", failOver);
  // Other reads only repair a value that has taken effect, again and again.
  const { operation, origin } = highestOf(now.replicas);
  if (operation !== "" && !hasEffect(now.calls[operation], origin))
    act("a read at level all", (state) => agree(state, ALL));
  if (now.attempts === scope.attempts) return;
  const fates = FATES.filter((fate) => isCanonical(fate, now.replicas));
  for (const name of NAMES.filter((one) => maySend(now, one))) {
    const request = { id: 0, key: KEY, ...scope[name] } as RequestOf<UpdateName>;
    act(`${name} is refused as OVERLOADED, and the answer is lost`, (state) => arrive(state, name));
    for (const fate of fates) act(`${name}: ${JSON.stringify(fate)}`, (state) => runBatch(state, name, request, fate));
  }
}

/** Equal replicas are interchangeable, so one order of their roles stands for all. */
function isCanonical({ read, written }: Fate, replicas: readonly Stored[]): boolean {
  const roleOf = (place: number): number => 2 * Number(read.includes(place)) + Number(written.includes(place));
  return replicas.every(({ version }, place) => {
    const neighbour = replicas[place + 1];
    return !neighbour || !equal(version, neighbour.version) || roleOf(place) <= roleOf(place + 1);
  });
}

/** C3: a connection keeps its order, and no write is retried once a later one has an answer. */
function maySend({ calls }: State, name: Name): boolean {
  const isOpen = ({ status }: Call): boolean => status === "new" || status === "lost";
  if (name === "other") return calls.other.status === "new";
  if (name === "later") return isOpen(calls.later) && (calls.earlier.hasArrived || !isOpen(calls.earlier));
  return isOpen(calls.earlier) && (isOpen(calls.later) || isOff("C3-retry"));
}

/** Both writes of the pipeline were on their way to the first leader. */
function failOver(state: State): void {
  state.latest = [state.latest[0] + 1, 0];
  state.inDoubt = null;
  state.replaced = null;
  for (const call of [state.calls.earlier, state.calls.later]) {
    if (call.status === "new") call.status = "lost";
    call.hasArrived = false;
    call.retries = 0;
  }
}

/** The attempt counts as lost until it has an answer. */
function arrive(state: State, name: Name): void {
  const call = state.calls[name];
  state.attempts++;
  if (call.status === "lost") call.retries++;
  call.hasArrived = true;
  call.status = "lost";
}

function runBatch(state: State, name: Name, request: RequestOf<UpdateName>, fate: Fate): void {
  arrive(state, name);
  const isRetry = state.calls[name].retries > 0;
  const needed = request.consistency === "all" ? ALL.length : QUORUM;
  const isBlind = !isRetry && request.op === "put" && request.ifAbsent !== true && request.previous !== true;
  const readsAll = isRetry && needed === ALL.length && !isOff("C4-retry");
  const found = isBlind ? DELETED : agree(state, readsAll ? ALL : fate.read);
  const outcome = isRetry ? search(state, name, request, found) : undefined;
  if (outcome?.type === "written" && fate.isAnswered) confirm(state, name, outcome.version, needed);
  if (outcome) return;

  const current = isExpired(found, NOW.time) ? DELETED : found;
  const change = applyUpdate({ ...current, version: found.origin }, request, NOW);
  // A retry that is refused writes the old value again.
  if (change.type === "write" || isRetry) {
    const version = nextVersion(state);
    const own = change.type === "write" && { ...change.content, origin: version, operation: name };
    store(state, { ...found, version, ...own }, fate.written);
    if (!isBlind && (fate.written.length >= QUORUM || isOff("C8-before"))) state.replaced ??= found.origin;
  }
  if (!fate.isAnswered || fate.written.length < needed) return;
  if (change.type === "write") confirm(state, name, state.latest, needed);
  else refuse(state, name);
}

/** Replays what the leader has seen into a real `Takeover`, and searches for the first attempt. */
function search(
  state: State,
  name: Name,
  update: RequestOf<UpdateName>,
  found: Stored,
): ReturnType<typeof firstAttempt> {
  const retry = { ...update, operation: name, firstEpoch: FIRST_EPOCH };
  const takeover = new Takeover(state.latest[0], 0);
  for (let count = 0; count < state.calls[name].retries; count++) takeover.arrived(retry);
  if (state.replaced) takeover.replaced(KEY, state.replaced, 0);
  const searched = { key: KEY, operation: name, earliest: earliestOf(retry) as Version, update };
  return firstAttempt({ takeover, state: {}, time: () => NOW.time }, searched, found);
}

/** Settles what is in doubt (C5), and repairs these replicas unless they agree (C6). */
function agree(state: State, places: Replicas): Stored {
  if (state.inDoubt && !isOff("C5")) store(state, state.inDoubt, places);
  const answers = state.replicas.filter((_stored, place) => places.includes(place));
  const agreed = agreedAmong(answers, places.length);
  if (agreed) return agreed;
  const repaired = { ...highestOf(answers), version: nextVersion(state) };
  store(state, repaired, places);
  return repaired;
}

function nextVersion(state: State): Version {
  state.latest = [state.latest[0], state.latest[1] + 1];
  return state.latest;
}

function store(state: State, write: Stored, places: Replicas): void {
  if (places.length === 0) return;
  for (const place of places) state.replicas[place] = write;
  state.inDoubt = places.length < QUORUM ? write : null;
  if (places.length >= QUORUM) takeEffect(state, write);
}

// The invariants.

function hasEffect({ effect }: Call, origin: Version): boolean {
  return effect !== null && equal(effect, origin);
}

function takeEffect(state: State, { operation: name, origin }: Stored): void {
  if (name === "" || hasEffect(state.calls[name], origin)) return;
  const call = state.calls[name];
  if (call.effect) state.violation ??= `${name} is applied twice`;
  if (call.status === "refused") state.violation ??= `${name} is applied and refused`;
  if (name === "earlier" && state.calls.later.effect) state.violation ??= "earlier overwrites later";
  call.effect = origin;
}

function confirm(state: State, name: Name, version: Version, needed: number): void {
  const holders = state.replicas.filter(({ origin }) => compare(origin, version) >= 0);
  if (holders.length < needed) state.violation ??= `${name} is confirmed by too few replicas`;
  state.calls[name].status = "confirmed";
}

function refuse(state: State, name: Name): void {
  if (state.calls[name].effect) state.violation ??= `${name} is applied and refused`;
  state.calls[name].status = "refused";
}
