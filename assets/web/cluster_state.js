// Members, quorum and centers, as the connected node sees them. Reachability changes without any row in the database.
// So the state is requested every two seconds while the page is visible, and at once when a member or a center changes.
import { currentUser, get } from "./http.js";
import { t } from "./i18n.js";
import { reloadSoon, rowsOf, stream, watchStream } from "./store.js";

const POLL_INTERVAL_MS = 2000;
// An election or a node that has just started looks like a problem for a moment. It is shown only if it lasts.
const PROBLEM_DELAY_MS = 1900;
// Without a quorum these lists show what the node's own host says, which changes without any row in the database.
const LISTS_FROM_HOST = ["vms", "nodes", "replicas", "protections", "unprepared", "failover", "outages", "probes", "pools"];
const RELOAD_DELAY_MS = 300; // the node's lists notice a leader a moment later than its membership
const initialState = () => ({ membership: null, centers: [], host: null, healthyAt: 0, problemSince: 0 });

/**
 * `membership`: null before the first answer. `healthyAt`: when the cluster last had a quorum and a leader;
 * `problemSince`: since when it has not, 0 if it has. Both as this page saw it, in ms. `host`: what the connected
 * node's host says about its VMs during such a problem; otherwise null.
 */
export const cluster = initialState();
const listeners = new Set();
const firstUnreachableAt = new Map();
let timer = 0;
let stopListening = null;
let fingerprint = "";
let requestCount = 0;

/** The members; and one of them by name or id. */
export const members = () => cluster.membership?.members ?? [];
export const memberOf = (name) => members().find((member) => member.name === name || member.id === name) ?? null;
/** Whether the node is a cluster of its own. */
export const isSingleNode = () => members().length < 2;
/**
 * Since when a member is unreachable, in ms, as this page saw it. 0: since before the page was opened, or it is
 * reachable.
 */
export const unreachableSince = (id) => firstUnreachableAt.get(id) ?? 0;
export const centerOf = (id) => cluster.centers.find((center) => center.node === id) ?? null;

const portOf = (address) => address.slice(address.lastIndexOf(":") + 1);

/** The center that serves this page, or null if the page is the panel of a node. */
export function servingCenter() {
  const port = location.port || "443";
  const host = (url) => {
    try {
      return new URL(url).host;
    } catch {
      return "";
    }
  };
  return (
    cluster.centers.find(
      (center) =>
        center.name === stream.node && (portOf(center.bind) === port || host(center.public_url) === location.host),
    ) ?? null
  );
}

/** How many voting nodes have to be reachable. */
export const quorumSize = (voters) => Math.floor(voters / 2) + 1;

/**
 * Why nothing can be changed: `quorum` (too few voting nodes are reachable), `leader` (there is no leader), `part`
 * (the connected node itself takes no part), or null if changes are possible.
 */
export function quorumProblem() {
  if (!cluster.membership || !cluster.problemSince || Date.now() - cluster.problemSince < PROBLEM_DELAY_MS) return null;
  const { voters, voters_reached: reached, leader } = cluster.membership;
  if (voters && reached < quorumSize(voters)) return "quorum";
  return voters && !leader ? "leader" : "part";
}

const PROBLEM_TEXTS = { quorum: "quorum.lost", leader: "quorum.no-leader", part: "quorum.no-part" };

/** The text for such a problem. */
export const quorumProblemText = (kind) =>
  t(PROBLEM_TEXTS[kind], { reached: cluster.membership.voters_reached, voters: cluster.membership.voters });

/** Why nothing can be changed now, as a text; empty if changes are possible. */
export function readOnlyReason() {
  const kind = quorumProblem();
  return kind ? quorumProblemText(kind) : "";
}

/** The frozen VMs of the connected node, the first one to freeze first. */
export const frozenVms = () =>
  (cluster.host?.items ?? []).filter((vm) => vm.frozen_since).sort((a, b) => a.frozen_since.localeCompare(b.frozen_since));

/** How old the displayed data is: the time when the cluster was last healthy, else of the newest row. */
export function dataTime() {
  const changeTimes = [...rowsOf("events").values(), ...rowsOf("operations").values()].map((row) =>
    Date.parse(row.at ?? row.created_at),
  );
  const reportTimes = [...rowsOf("nodes").values()].map((node) => Date.parse(node.seen_at));
  return cluster.healthyAt || Math.max(0, ...[...changeTimes, ...reportTimes].filter((time) => time <= Date.now()));
}

/** Call `listener()` after each change. Returns a function that stops it. */
export function watchCluster(listener) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

/** Keep the state up to date until `stopClusterUpdates`. */
export function startClusterUpdates() {
  stopClusterUpdates();
  const refreshWhenVisible = () => {
    if (!document.hidden) refreshCluster();
  };
  document.addEventListener("visibilitychange", refreshWhenVisible);
  const stopWatching = watchStream((type, data) => {
    if (type === "connection" || data.tables.some((table) => ["member", "center", "center_found"].includes(table)))
      refreshCluster(true);
  });
  stopListening = () => {
    stopWatching();
    document.removeEventListener("visibilitychange", refreshWhenVisible);
  };
  refreshCluster(true);
}

export function stopClusterUpdates() {
  clearTimeout(timer);
  requestCount += 1;
  stopListening?.();
  stopListening = null;
  firstUnreachableAt.clear();
  fingerprint = "";
  Object.assign(cluster, initialState());
}

/** Request the state now; `centers`: the centers too. */
export async function refreshCluster(centers = false) {
  clearTimeout(timer);
  const request = (requestCount += 1);
  try {
    const answers = await Promise.all([get("/v1/membership"), centers ? get("/v1/centers") : null]);
    if (request !== requestCount) return;
    applyAnswers(...answers);
    const host = cluster.problemSince ? await get("/v1/host/vms").catch(() => null) : null;
    if (request !== requestCount) return;
    applyHost(host);
  } catch {
    /* the status banner shows that the connection is lost */
  }
  if (request === requestCount && stopListening && currentUser())
    timer = setTimeout(() => {
      if (!document.hidden) refreshCluster();
    }, POLL_INTERVAL_MS);
}

function applyHost(host) {
  if (JSON.stringify(host) === JSON.stringify(cluster.host)) return;
  if (host?.outdated || cluster.host?.outdated) for (const name of LISTS_FROM_HOST) reloadSoon(name, RELOAD_DELAY_MS);
  cluster.host = host;
  for (const listener of [...listeners]) listener();
}

function applyAnswers(membership, centers) {
  if (centers) cluster.centers = centers.items;
  const isFirst = !cluster.membership;
  const isHealthy = membership.quorum && membership.leader;
  cluster.membership = membership;
  if (isHealthy) cluster.healthyAt = Date.now();
  cluster.problemSince = isHealthy ? 0 : cluster.problemSince || Date.now();
  for (const member of membership.members) {
    if (member.reached !== false) firstUnreachableAt.delete(member.id);
    else if (!firstUnreachableAt.has(member.id)) firstUnreachableAt.set(member.id, isFirst ? 0 : Date.now());
  }
  const { term, applied_index: _, ...details } = membership;
  const newFingerprint = JSON.stringify([details, term, cluster.centers, quorumProblem()]);
  if (newFingerprint === fingerprint) return;
  fingerprint = newFingerprint;
  for (const listener of [...listeners]) listener();
}
