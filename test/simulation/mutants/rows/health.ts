// Planted bugs in what a coordinator believes about its peers.
import type { Table } from "../row.ts";

export const HEALTH: Table = {
  "coordinator/core/replicas/peers.ts": [
    ["V9", "this.#isStranger(peer, answer)", "false"],
    ["V9-shared", "this.all().some(isAtHome)", "false"],
    ["V10", 'if (this.state(from) === "down")', 'if (this.state(from) === "down") this.#excusedUntil = to;'],
    ["V10-reset", "this.reachedByWitnessAt += to - from;", "this.#excusedUntil = to;"],
  ],
  "coordinator/core/replicas/link.ts": [["V9-channel", 'message["code"] === "WRONG_NODE"', "false"]],
  "coordinator/core/replicas/failure-detector.ts": [
    ["V10-stall", "peer.excuseStall(timers.before, timers.now)", "undefined"],
  ],
  "coordinator/core/election/campaign.ts": [
    ["V9-campaign", "known.reached.add(address)", "undefined"],
    ["V9-stored", "isMisrouted(known.state, found, address)", "false"],
  ],
  "coordinator/core/election/standby.ts": [["V9-leader", "this.#isStranger(found, answer)", "false"]],
  "coordinator/core/election/standby-list.ts": [
    ["V9-standby", "this.#host.links.redialStranger(address)", "undefined"],
  ],
  "coordinator/core/requests/rejoin.ts": [
    ["V9-join", "known?.address !== address", "false"],
    [
      "V9-moved",
      'if (found === "coordinator") return wrongProcess(node, address);',
      'if (found === "coordinator") return new KvError("BAD_REQUEST", "not a storage node");',
    ],
    [
      "V10-moved",
      "if (silentMs >= SILENT_MS_MIN",
      'if (silentMs >= SILENT_MS_MIN) return peer.state(timers.now) !== "down";',
    ],
    ["V10-copy", "if (!hasStalled)", "if (hasStalled) silentMs += timers.now - askedAt;"],
  ],
};
