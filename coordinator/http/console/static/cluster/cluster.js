// The operator's page: receives the events of the stream (see Frame in ../../feed.ts), and
// dispatches each to the parts that show it.

import { wordsOf } from "../api.js";
import { showApplications, showNoApplications, startApplications } from "../traffic/applications.js";
import { showHotKeys, showNoHotKeys } from "../traffic/hot-keys.js";
import { pollTraffic } from "../traffic/poll.js";
import { byId, bytes, clock, command, count, duration, el, plural, rate, setText } from "../format.js";
import { knowFollowed, knowTotal, showChange } from "../keys/key-list.js";
import { knowQueues } from "../queues.js";
import { showBanner, showPill } from "../status.js";
import { follow } from "../stream.js";
import { markLeader, showHistory, showSample, startCharts } from "./charts.js";
import { note, showEvents } from "./events.js";
import { addNode, knowCluster, knowRole, startManage } from "./manage.js";
import { markRow, showCoordinators, showFollowers, showNodes } from "./nodes.js";
import { isOpen, showOperations, timeLeft } from "./operations.js";
import { choose, showMiddle, showMoved, showRing, showStates, startRing } from "./ring.js";
import { showSlow } from "./slow.js";

let link = "connecting";
let standing;
let isPolling = false;

function showState(state) {
  standing = undefined;
  byId("parts").hidden = false;
  document.body.classList.toggle("store", isStore(state));
  knowCluster(state);
  setText("cluster", state.cluster?.slice(0, 8) ?? "");
  byId("cluster").title = `Cluster ${state.cluster}`;
  const slow = showNodes(state);
  showTiles(state);
  showHealth(state, slow);
  showStates(state.nodes);
  if (!isStore(state)) showCoordinators(state);
  showFollowers(state);
  showOperations(state.operations);
  showProgress(state);
  showSlow(state);
  if (state.leader && !isStore(state)) markLeader(state.epoch, state.at - state.leader.sinceMs);
  knowTotal(state.keys);
  knowQueues(state);
  if (!isPolling) pollTraffic(showTraffic, showNoTraffic); // there is a cluster
  isPolling = true;
  showLink("live");
  showProblems(state);
  const seenBy = isStore(state) ? "" : `, seen by the leader ${state.leader?.address ?? ""}`;
  setText("as-of", `As of ${clock(state.at)}${seenBy} · epoch ${state.epoch}`);
}

/** Whether this is the store of `open`, as in shared/model/embedded-address.ts. */
function isStore({ leader }) {
  return leader?.address.startsWith("embedded.invalid:") === true;
}

function showTraffic(traffic) {
  showApplications(traffic);
  showHotKeys(traffic.hot);
}

function showNoTraffic(error) {
  const why = `Not read: ${wordsOf(error)}`;
  showNoApplications(why);
  showNoHotKeys(why);
}

/** @param slow Names of nodes that are slower than the others. */
function showHealth(state, slow) {
  const { nodes, operations, underReplicatedSlots } = state;
  const lacksCopies = underReplicatedSlots > 0 || nodes.some(({ state }) => state === "down" || state === "suspect");
  const isDegraded = lacksCopies || nodes.some(({ damage }) => damage !== undefined);
  const isGood = !isDegraded && slow.length === 0;
  setText("tile-health", isDegraded ? "Degraded" : isGood ? "Healthy" : "Slow");
  byId("tile-health").className = `tile-value ${isGood ? "good-text" : "warn-text"}`;
  const degraded = lacksCopies ? "copies missing" : "damage on disk";
  const quiet = isDegraded ? degraded : isStore(state) ? "embedded, with one copy" : "all copies in place";
  const slowNote = `slow: ${slow.join(", ")}`;
  const moving = operations.find(isOpen);
  setText("tile-health-note", slow.length > 0 ? slowNote : moving ? `rebalancing, ${movedPart(moving)} %` : quiet);
}

function showTiles(state) {
  const { nodes, leader, epoch, copies, rf, inFlight, shed, queued, keys, bytes: size } = state;
  const down = nodes.filter((node) => node.state === "down").length;
  setText("tile-open", duration(leader?.sinceMs));
  setText("tile-open-note", `epoch ${epoch}`);
  setText("tile-leader", leader?.address ?? "–");
  setText("tile-leader-note", `epoch ${epoch}, for ${duration(leader?.sinceMs)}`);
  setText("tile-nodes", `${nodes.length - down} / ${nodes.length}`);
  byId("tile-nodes").className = `tile-value ${down > 0 ? "bad-text" : ""}`;
  setText("tile-nodes-note", `${plural(copies, "copy", "copies")}${copies < rf ? ` of ${rf} wanted` : ""}`);
  setText("tile-keys", count(keys));
  setText("tile-keys-note", `${bytes(size)}${isStore(state) ? "" : " in all copies"}`);
  setText(
    "tile-rate-note",
    `${count(inFlight)} in flight${queued > 0 ? `, ${count(queued)} queued` : ""}${shed > 0 ? `, ${count(shed)} shed` : ""}`,
  );
}

function showLoad(sample) {
  setText("tile-rate", `${rate(sample.readsPerSecond + sample.writesPerSecond)} /s`);
  showSample(sample);
}

function showProgress({ operations, nodes }) {
  const open = operations.find((operation) => isOpen(operation) && operation.slotsTotal > 0);
  byId("legend-moved").hidden = !open;
  if (!open) return showMiddle(count(nodes.length), nodes.length === 1 ? "node" : "nodes");
  const left = timeLeft(open);
  showMiddle(`${movedPart(open)} %`, left === undefined ? "rebalancing" : `${duration(left)} left`);
}

function movedPart({ slotsMoved, slotsTotal }) {
  return Math.floor((slotsMoved / Math.max(1, slotsTotal)) * 100);
}

function showProblems(state) {
  const { nodes, underReplicatedSlots, rf, copies, voters, stateAt } = state;
  const { clocks, balance, zoneProblem, certificateProblem, standbyProblem, secretProblems = [], purgeProblem } = state;
  const down = nodes.filter(({ state }) => state === "down");
  // Starting a node does not help with any other reason.
  const stopped = down.filter(({ unreachable = "refused" }) => ["refused", "no answer"].includes(unreachable));
  const unreached = nodes.filter((node) => node.unreachable !== undefined && !stopped.includes(node));
  const damaged = nodes.filter(({ damage }) => damage !== undefined);
  const silent = voters.filter(({ answers }) => !answers).length;
  const problems = [
    down.length === 0 &&
      underReplicatedSlots > 0 &&
      copies < rf &&
      `${plural(copies, "node")} cannot hold ${rf} copies. Add nodes, or set fewer copies.`,
    silent * 2 >= voters.length &&
      voters.length > 0 &&
      `Only ${voters.length - silent} of ${voters.length} voters answer.`,
    stateAt?.problem !== undefined && `Changes of the cluster must wait for etcd: ${stateAt.problem}.`,
    standbyProblem !== undefined && `Standby: ${standbyProblem}.`,
    clocks !== undefined && `Clocks: ${clocks}.`,
    zoneProblem !== undefined && `Zones: ${zoneProblem}.`,
    balance !== undefined && `Balance: ${balance}.`,
    purgeProblem !== undefined && `Purge: ${purgeProblem}.`,
    ...damaged.map(({ id, problem }) => `${id}: ${problem}.`),
    ...unreached.filter((node) => !damaged.includes(node)).map(({ id, problem }) => `${id}: ${problem}.`),
    certificateProblem !== undefined && `TLS: ${certificateProblem}.`,
    ...secretProblems.map(({ holder, problem }) => `Secrets: ${holder} could not restart: ${problem}.`),
    // Last, because the commands follow it.
    stopped.length > 0 &&
      `Down: ${stopped.map(({ id }) => id).join(", ")}. Start ${stopped.length === 1 ? "it" : "them"} again with:`,
  ].filter((text) => typeof text === "string");
  const commands = [...new Set(stopped.map(({ startCommand }) => startCommand))].map((text) => command(text));
  showBanner(problems, down.length + damaged.length > 0 ? "bad" : "warn", ...commands);
}

/** There is no leader to show: which coordinator this is, and why. */
function showStanding(next) {
  const news = standing?.message !== next.message;
  standing = next;
  knowRole(next.role);
  byId("parts").hidden = next.role === "new"; // there is nothing to show yet
  showLink("live");
  setText("tile-health", next.role === "new" ? "New" : "No leader");
  byId("tile-health").className = `tile-value ${next.role === "new" ? "" : "bad-text"}`;
  if (!news) return;
  if (next.role === "new") {
    const button = el("button.primary.change", { onclick: () => void addNode() }, "Add the first node…");
    return showBanner(
      ["This cluster has no node yet. Start one with ./node_server 5001 and add it here."],
      "info",
      button,
    );
  }
  showBanner([`No leader: ${next.message}`], "bad");
  note(`no leader: ${next.message}`, "bad");
}

function showLink(state, where) {
  const effective = state === "live" && standing !== undefined && standing.role !== "new" ? "leaderless" : state;
  if (effective === link) return;
  const before = link;
  link = effective;
  const words = { live: "Live", lost: "Reconnecting…", leaving: `Switching to ${where}…`, leaderless: "No leader" };
  showPill(effective, words[effective] ?? "Connecting…");
  if (effective === "lost") {
    showBanner(["This page’s coordinator does not answer. Showing the last known state."], "bad");
    note("connection lost: reconnecting", "bad");
  }
  if (effective === "live" && before === "lost") note("connected again", "good");
}

const TAKE = {
  standing: showStanding,
  ring: showRing,
  moved: showMoved,
  state: showState,
  history: showHistory,
  sample: showLoad,
  events: showEvents,
  change: showChange,
  followed: knowFollowed,
};

showEvents([]);
showOperations([]);
startRing((id) => {
  choose(id);
  markRow(id);
});
startApplications();
startCharts();
startManage();
follow({ onFrame: (name, data) => TAKE[name](data), onLink: showLink });
