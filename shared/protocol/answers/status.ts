// The answers to `status`, `nodes` and `stepdown`: the cluster, its coordinators and its nodes.

import { CERTIFICATE_PARTS, type CertificateStatus } from "../../model/certificates.ts";
import type { ClusterId, Incarnation } from "../../model/record.ts";
import type { SecretProblem } from "../../model/secret-problems.ts";
import { UNREACHABLE_REASONS } from "../../model/unreachable.ts";
import type { Ok } from "../fields.ts";
import { type Problem, SEVERITIES } from "../problems.ts";
import type { OperationStatus } from "./rebalance.ts";
import {
  about,
  choice,
  COUNT,
  type FieldsFor,
  FLAG,
  list,
  MS,
  NODE_ID,
  nullable,
  object,
  optional,
  ref,
  type Schema,
  TEXT,
  TRUE,
  type TypeOf,
  type ValuesOf,
} from "./schema.ts";

/** `new`: there is no node yet. `waiting`: too few voters answer. */
const ROLE = choice("leader", "standby", "new", "waiting");
export type CoordinatorRole = TypeOf<typeof ROLE>;

const NODE_STATE = choice("up", "suspect", "down", "joining", "draining");
export type NodeState = TypeOf<typeof NODE_STATE>;

const RELEASE = about(nullable(TEXT), "the release of Holdfast that it runs; null if that is unknown");

/** A figure is absent if the node does not answer, or does not report it. */
const NODE_SPACE = {
  diskFreeBytes: optional(COUNT, "free space on its disk; absent if the node does not report it"),
  tableBytes: optional(
    COUNT,
    "size of its table's file, which only compaction shrinks. Recent writes are only in the log",
  ),
  tableUsedBytes: optional(COUNT, "the part of that file that is in use. New data reuses the rest"),
  /** Absent while the node still counts them. */
  tombstones: optional(COUNT, "deleted or expired keys that are not purged yet"),
  scrubbedAgoMs: optional(MS, "since the last complete scrub of its files; absent if there was none"),
  unscrubbedMs: optional(MS, "since its first scrub began; absent once one has ended"),
  damageFoundAgoMs: optional(MS, "since it last found damage, even if that is repaired"),
  damage: optional(TEXT, "what is damaged in its files; `problem` says what happens next"),
};
export interface NodeSpace extends ValuesOf<typeof NODE_SPACE> {}

export const NODE_STATUS = object({
  id: NODE_ID,
  address: TEXT,
  incarnation: TEXT as Schema<Incarnation>,
  weight: COUNT,
  state: NODE_STATE,
  voter: FLAG,
  slots: COUNT,
  /** Of all copies. */
  share: { type: "number", minimum: 0, maximum: 1 } as Schema<number>,
  /** Null if the node does not answer. */
  keys: nullable(COUNT),
  bytes: nullable(COUNT),
  counting: optional(TRUE, "keys and bytes may be too high for a moment, or for longer after a start of the node"),
  lastHeardMs: nullable(MS),
  eventLoopDelayMs: about(nullable(MS), "longest stall of the process in the last ten seconds"),
  diskDelayMs: about(nullable(MS), "slowest writes to the disk in the last ten seconds"),
  diskFull: FLAG,
  ...NODE_SPACE,
  keptFolders: optional(list(TEXT), "folders with old files, which may have the last copy of some keys"),
  /** Slots in which it missed a write. */
  missed: COUNT,
  /** Further slots that this leader has not compared yet. */
  unchecked: COUNT,
  /** How long it may have been missing something. Null if it is up to date. */
  behindMs: nullable(MS),
  /** Unlike `behindMs`, this ends under steady writes. */
  catchingUp: about(FLAG, "whether it has yet to catch up since it connected"),
  unreachable: optional(choice(...UNREACHABLE_REASONS), "why the leader cannot reach it; absent if it can"),
  /** The `problems` of `status` have the steps. */
  problem: optional(TEXT, "what is wrong with the node"),
  zone: optional(TEXT, "the node's failure domain, such as a data centre or rack"),
  version: RELEASE,
});
export interface NodeStatus extends TypeOf<typeof NODE_STATUS> {}

const COORDINATOR = object({ address: TEXT, role: ROLE, version: RELEASE });
export interface CoordinatorStatus extends TypeOf<typeof COORDINATOR> {}

const FOLLOWER = object({
  name: TEXT,
  /** Replication lag: the age of its latest durable state. 0: it has every acknowledged write. */
  behindMs: MS,
  /** It has no connection to this leader now. */
  disconnected: optional(TRUE),
});
export interface FollowerStatus extends TypeOf<typeof FOLLOWER> {}

const CERTIFICATE: Schema<CertificateStatus> = object({
  holder: about(TEXT, "the process, such as `node A`"),
  expiresAt: about<number>({ type: "integer" }, "when the first certificate of its chain expires, in ms since 1970"),
  expiresInMs: about<number>({ type: "number" }, "the same from now; negative if it has expired"),
  part: about(choice(...CERTIFICATE_PARTS), "which certificate that is"),
  reloadError: optional(TEXT, "why the files on disk are not the ones in use"),
} satisfies FieldsFor<CertificateStatus>);

/** A listing that the purge waits for (W14). `by` is such as `a backup`. */
const PURGE_DELAY = object({ by: TEXT, delayedMs: MS, limitMs: MS });
export interface PurgeDelay extends TypeOf<typeof PURGE_DELAY> {}

/** Only a leader reports it. */
const PURGE = {
  purgeOverdueMs: optional(
    MS,
    "longest time that a slot has been due for a purge of its tombstones, under this leader",
  ),
  purgeProblem: optional(TEXT, "a warning that purging has stopped, and what to do about it"),
  purgeDelay: optional(PURGE_DELAY, "the backup, follower or watch whose listing the purge waits for"),
};
export interface PurgeStatus extends ValuesOf<typeof PURGE> {}

export const STATUS = object({
  role: ROLE,
  cluster: nullable(TEXT as Schema<ClusterId>),
  epoch: COUNT,
  ballot: TEXT,
  leader: optional(object({ address: TEXT, sinceMs: MS })),
  standbys: list(TEXT),
  /** From a leader. */
  coordinatorVersions: optional(list(COORDINATOR)),
  voters: list(object({ id: TEXT, address: TEXT, answers: FLAG })),
  /** If the state is kept in an etcd: where, and whether it stores changes. If not, why. */
  stateAt: optional(object({ place: TEXT, answers: FLAG, problem: optional(TEXT) })),
  /**
   * Whether each partition is stored together, in order. False for a cluster that an older version
   * created.
   */
  sortsKeys: optional(FLAG),
  rf: COUNT,
  /** How many copies there are with the present nodes. */
  copies: COUNT,
  underReplicatedSlots: COUNT,
  slotsByLiveCopies: about(list(COUNT), "how many slots have 0, 1, 2, … copies on nodes that answer"),
  nodes: list(ref<NodeStatus>("NodeStatus")),
  operations: list(ref<OperationStatus>("Operation")),
  /** Absent if nothing is wrong, and from a leader of 0.11. */
  problems: optional(
    list<Problem>({ type: "object" }),
    `what is wrong, the most severe first. Each has a kind, a severity (${SEVERITIES.join(", ")}), a subject and steps`,
  ),
  clocks: optional(TEXT, "which clocks differ from the time by which keys expire"),
  balance: optional(TEXT, "which partition has so much data that the nodes cannot share it evenly"),
  /** Absent if no node has a zone. */
  zones: optional(
    list(object({ zone: TEXT, slotsStopped: COUNT })),
    "how many slots could not be written without each zone",
  ),
  zoneProblem: optional(TEXT, "what is wrong with the zones, and what to do about it"),
  /** Absent if this leader has seen none. */
  followers: optional(list(FOLLOWER), "followers started with `./runtime follow`, and their replication lag"),
  certificates: optional(list(CERTIFICATE), "TLS certificates; the first to expire comes first"),
  certificateProblem: optional(TEXT, "which certificates expire within 14 days, or cannot be reloaded"),
  standbyProblem: optional(TEXT, "why a coordinator is no standby, or refuses new connections"),
  secretProblems: optional(
    list(object({ holder: TEXT, problem: TEXT } satisfies FieldsFor<SecretProblem>)),
    "the members that could not start or join again with their token or TLS files",
  ),
  ...PURGE,
});
export interface StatusAnswer extends Ok, TypeOf<typeof STATUS> {}

export const NODES = object({ nodes: list(ref<NodeStatus>("NodeStatus")) });
export interface NodesAnswer extends Ok, TypeOf<typeof NODES> {}

/** `leader` is the address of the new one. */
export const HANDED_OVER = object({ leader: TEXT });
export interface StepdownAnswer extends Ok, TypeOf<typeof HANDED_OVER> {}
