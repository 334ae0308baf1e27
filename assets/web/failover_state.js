// Automatic failover: whether it is on, which VMs it protects, and how long it takes.
import { cluster, members, quorumProblem, watchCluster } from "./cluster_state.js";
import { number, t, translateMessage } from "./i18n.js";
import { reloadSoon, rowsOf, stream, watch, watchStream } from "./store.js";

const MIN_NODES = 3;
const RELOAD_MS = 30_000;
// Those that need a person come first.
const ORDER = ["frozen", "degraded", "held", "unprotected", "failover-paused", "unknown", "protected", "stopped", "hibernated"];

/** The cluster's settings, such as `armed`; undefined until they are loaded. */
export const failoverPolicy = () => rowsOf("failover").get("cluster");

/** How many more nodes automatic failover needs. */
export const missingNodes = () =>
  cluster.membership ? Math.max(0, MIN_NODES - (members().filter(({ state }) => state === "member").length || 1)) : 0;

/** Whether only the last known protection of VMs is known. */
export const isProtectionStale = () => stream.disconnectedAt > 0 || Boolean(quorumProblem());

/** The protection of a VM; undefined if its disks are not replicated. */
export const protectionOf = ({ id }) => rowsOf("protections").get(id);

/** The protection of a VM in one word, as in `status.js`. A VM without a standby node brings it along, as `plain`. */
export function protectionState(vm) {
  const state = (vm.plain ?? protectionOf(vm))?.state;
  if (state === "frozen" && !stream.disconnectedAt) return state; // the host says so, also without a quorum
  if (!state || isProtectionStale()) return "unknown";
  return state === "paused" ? "failover-paused" : state;
}

/** For sorting: the worst state first. */
export const protectionRank = (vm) => ORDER.indexOf(protectionState(vm));

/** Whether a VM would survive the failure of either of its hosts; and whether it would not. A stopped VM is neither. */
export const isProtected = (vm) => protectionState(vm) === "protected";
export const isUnprotected = (vm) => protectionRank(vm) < ORDER.indexOf("unknown");

/** Whether a VM would restart if its own host failed now. It may, although its own copy is not up to date. */
export const wouldRestart = (vm) =>
  isProtected(vm) || (protectionState(vm) === "degraded" && protectionOf(vm).messages.length === 0);

/** The warning about a VM with this code; undefined if there is none. */
export const warningOf = (vm, code) => protectionOf(vm)?.warnings?.find((warning) => warning.code === code);

/** Milliseconds as "1.5 s". */
export const secondsText = (ms) => t("unit.s", { n: number(ms / 1000, 1) });

/** Where and when a VM would restart, from its protection or its outcome in a drill. `isShort`: for a table. */
export const restartText = (row, { isShort = false } = {}) =>
  t(isShort ? "protection.time" : "protection.restarts", {
    standby: row.standby,
    time: secondsText(row.starts_after_ms),
    network: secondsText(row.network_after_ms),
  });

/** Where and when a VM would restart, or all reasons why it would not. `isShort`: for a table. */
export function protectionText(vm, { isShort = false } = {}) {
  if (protectionState(vm) === "frozen") return t("verdict.frozen.say");
  if (protectionState(vm) === "unknown" || !failoverPolicy()) return t("protection.unknown");
  const { messages, detail } = vm.plain ?? protectionOf(vm);
  if (wouldRestart(vm)) return restartText(protectionOf(vm), { isShort });
  const texts = messages.map(translateMessage);
  const reasons = texts.includes(null) ? detail : texts.join("; ");
  return isShort ? reasons : t("protection.reasons", { reasons });
}

/** Call `listener()` after each change of all this. Returns a function that stops it. */
export function watchFailover(listener) {
  const stops = [
    ...["failover", "protections", "decisions"].map((kind) => watch(kind, listener)),
    watchCluster(listener),
    watchStream((type) => type === "connection" && listener()),
  ];
  return () => stops.forEach((stop) => stop());
}

// A hold and the limit of failed nodes end without a change in the database.
setInterval(() => [...rowsOf("protections").values()].some(isUnprotected) && reloadSoon("protections"), RELOAD_MS);
