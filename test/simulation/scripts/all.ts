// All scripted scenarios, by the name of their planted bug.
import { ADDRESS_SCRIPTS } from "./addresses.ts";
import { ALONE_SCRIPTS } from "./alone.ts";
import { APPLICATION_SCRIPTS } from "./applications.ts";
import { CLIENT_LIBRARY_SCRIPTS } from "./client-library.ts";
import { CLOSED_JOURNAL_SCRIPTS } from "./closed-journals.ts";
import { COLLECTION_SCRIPTS } from "./collections.ts";
import { LIVE_LIST_SCRIPTS } from "./live-lists.ts";
import { LIVE_QUERY_SCRIPTS } from "./live-queries.ts";
import { STREAM_SCRIPTS } from "./streams.ts";
import { COUNT_SCRIPTS } from "./counts.ts";
import { DIRECT_READ_SCRIPTS } from "./direct-reads.ts";
import { EXPIRY_SCRIPTS } from "./expiry.ts";
import { FAILOVER_SCRIPTS } from "./failovers.ts";
import { FALLBACK_SCRIPTS } from "./fallback.ts";
import { FULL_DISK_SCRIPTS } from "./full-disks.ts";
import { HANDOVER_SCRIPTS } from "./handover.ts";
import { HEALING_SCRIPTS } from "./healing.ts";
import { NAME_SCRIPTS } from "./names.ts";
import { STALL_SCRIPTS } from "./stalls.ts";
import { LEADER_SCRIPTS } from "./leader.ts";
import { LISTING_SCRIPTS } from "./listings.ts";
import { MOVE_SCRIPTS } from "./moves.ts";
import { NARROW_LINK_SCRIPTS } from "./narrow-links.ts";
import { PREFIX_FILTER_SCRIPTS } from "./prefix-filters.ts";
import { PUBSUB_SCRIPTS } from "./pubsub.ts";
import { PURGE_SCRIPTS } from "./purges.ts";
import { RANGE_SCRIPTS } from "./ranges.ts";
import { RECEIPT_SCRIPTS } from "./receipts.ts";
import { RECOVERY_SCRIPTS } from "./recovery.ts";
import { REJOIN_SCRIPTS } from "./rejoins.ts";
import { SCAN_SCRIPTS } from "./scans.ts";
import { RETRY_SCRIPTS } from "./retries.ts";
import { ROLLBACK_SCRIPTS } from "./rollbacks.ts";
import { OLD_DATA_SCRIPTS } from "./old-data.ts";
import { RETURNED_DISK_SCRIPTS } from "./returned-disks.ts";
import type { Scripts } from "./script.ts";
import { SNAPSHOT_SCRIPTS } from "./snapshots.ts";
import { STALE_COPY_SCRIPTS } from "./stale-copies.ts";
import { STORAGE_NODE_SCRIPTS } from "./storage-nodes.ts";
import { TRANSACTION_SCRIPTS } from "./transactions.ts";
import { TURN_SCRIPTS } from "./turns.ts";
import { VOTE_SCRIPTS } from "./votes.ts";
import { WATCH_SCRIPTS } from "./watches.ts";

export const SCRIPTS: Scripts = {
  ...STORAGE_NODE_SCRIPTS,
  ...VOTE_SCRIPTS,
  ...OLD_DATA_SCRIPTS,
  ...RETURNED_DISK_SCRIPTS,
  ...ADDRESS_SCRIPTS,
  ...NAME_SCRIPTS,
  ...STALL_SCRIPTS,
  ...HANDOVER_SCRIPTS,
  ...LEADER_SCRIPTS,
  ...CLIENT_LIBRARY_SCRIPTS,
  ...FAILOVER_SCRIPTS,
  ...RETRY_SCRIPTS,
  ...RECEIPT_SCRIPTS,
  ...STREAM_SCRIPTS,
  ...SCAN_SCRIPTS,
  ...PREFIX_FILTER_SCRIPTS,
  ...COUNT_SCRIPTS,
  ...DIRECT_READ_SCRIPTS,
  ...EXPIRY_SCRIPTS,
  ...FULL_DISK_SCRIPTS,
  ...HEALING_SCRIPTS,
  ...ALONE_SCRIPTS,
  ...MOVE_SCRIPTS,
  ...STALE_COPY_SCRIPTS,
  ...FALLBACK_SCRIPTS,
  ...ROLLBACK_SCRIPTS,
  ...REJOIN_SCRIPTS,
  ...PURGE_SCRIPTS,
  ...TRANSACTION_SCRIPTS,
  ...RANGE_SCRIPTS,
  ...TURN_SCRIPTS,
  ...RECOVERY_SCRIPTS,
  ...CLOSED_JOURNAL_SCRIPTS,
  ...WATCH_SCRIPTS,
  ...LISTING_SCRIPTS,
  ...NARROW_LINK_SCRIPTS,
  ...SNAPSHOT_SCRIPTS,
  ...PUBSUB_SCRIPTS,
  ...APPLICATION_SCRIPTS,
  ...COLLECTION_SCRIPTS,
  ...LIVE_LIST_SCRIPTS,
  ...LIVE_QUERY_SCRIPTS,
};
