// States: always a shape and a text. The text names the state, not its severity.
import { memberOf } from "../cluster_state.js";
import { findText, language, number, t } from "../i18n.js";
import { stream } from "../store.js";
import { h, shape } from "./dom.js";

const STATUS_KINDS = {
  running: "run",
  ready: "ok",
  done: "ok",
  up: "ok",
  healthy: "ok",
  active: "ok",
  stopped: "stop",
  hibernated: "stop",
  suspended: "stop",
  foreign: "stop",
  disabled: "stop",
  revoked: "stop",
  expired: "stop",
  kept: "stop",
  serving: "ok",
  cordoned: "stop",
  maintenance: "stop",
  drained: "stop",
  joining: "work",
  moving: "work",
  arriving: "work",
  waiting: "stop",
  staying: "attn",
  moved: "ok",
  opening: "work",
  closing: "work",
  draining: "work",
  away: "fault",
  building: "work",
  starting: "work",
  stopping: "work",
  destroying: "work",
  pulling: "work",
  working: "work",
  paused: "attn",
  unsigned: "attn",
  attention: "attn",
  crashed: "fault",
  frozen: "fault",
  "storage-wait": "fault",
  failed: "fault",
  faulty: "fault",
  "in-sync": "ok",
  syncing: "work",
  preparing: "work",
  removing: "work",
  disconnected: "attn",
  "single-copy": "attn",
  differing: "fault",
  "host-failed": "fault",
  armed: "ok",
  disarmed: "stop",
  protected: "ok",
  unprotected: "attn",
  "failover-paused": "attn",
  held: "attn",
  degraded: "fault",
  complete: "ok",
  damaged: "fault",
  deleting: "work",
  overdue: "fault",
  unreachable: "fault",
  "no-policy": "attn",
  "own-disk": "attn",
  "not-wanted": "stop",
  unsupported: "stop",
};

/** The shape of a state. */
export const statusKind = (state) => STATUS_KINDS[state] ?? "unknown";

/** The name of a state. */
export const statusText = (state) => findText(`state.${state}`) ?? state;

/** A state as shape and text. */
export function stateMark(state, text = statusText(state)) {
  return h("span", { class: `state ${statusKind(state)}` }, shape(statusKind(state)), text);
}

/** The same on a coloured background, for use beside a name. */
export function badge(state, text = statusText(state)) {
  return h("span", { class: `badge ${statusKind(state)}` }, shape(statusKind(state)), text);
}

/**
 * Whether the node of a VM is unreachable. Members are requested all the time, but the row of a VM is as old as its last
 * change. So the member decides.
 */
export const isOnUnreachableNode = (vm) => (memberOf(vm.node) ?? vm).heard === false;

/** Whether the state of a VM is only the last known one: its node is unreachable, or this page has no connection. */
export const isStale = (vm) => stream.disconnectedAt > 0 || isOnUnreachableNode(vm);

/** Whether an action on a VM waits for its unreachable node. */
export const isWaiting = (vm) => isOnUnreachableNode(vm) && Boolean(vm.pending?.waits_for);

/** The state of a VM. That of an unmanaged VM is `foreign`, and its reason says whether it runs. */
const powerState = (vm) => (vm.ours === false ? vm.state_reason : vm.suspended && vm.state === "stopped" ? "suspended" : vm.state);

/** The state to show. For libvirt, a guest that waits for its storage is running. */
const shownState = (vm) => (vm.waits_for_storage && vm.state === "running" && !isStale(vm) ? "storage-wait" : powerState(vm));

/** Whether a VM is running, as far as is known now. */
export const isRunning = (vm) => powerState(vm) === "running" && !isStale(vm);

/** "2 of 5 VMs running", and how many are in an unknown state. */
export function runningText(vms, key) {
  const running = number(vms.filter(isRunning).length);
  const unknown = vms.filter(isStale).length;
  const text = t(key, { n: running, running, all: number(vms.length) });
  return unknown ? `${text}, ${t("vms.unknown", { n: number(unknown) })}` : text;
}

/** Shape and text for a VM. */
export const vmState = (vm) =>
  isStale(vm)
    ? ["unknown", t("state.was", { state: statusText(powerState(vm)).toLocaleLowerCase(language()) })]
    : vm.start_wait
      ? ["work", t("state.waits", { vms: vm.start_wait.vms.join(", ") })]
      : [statusKind(shownState(vm)), statusText(shownState(vm))];

/** The same as `stateMark`, for a VM. */
export function vmMark(vm) {
  const [kind, text] = vmState(vm);
  return h("span", { class: `state ${kind}` }, shape(kind), h("span", { class: "clip", title: text }, text));
}

/** The same as `badge`, for a VM. */
export function vmBadge(vm) {
  const [kind, text] = vmState(vm);
  return h("span", { class: `badge ${kind}` }, shape(kind), text);
}

/** How many VMs are in which state. */
export const legend = (vms) =>
  Object.values(Object.groupBy(vms, (vm) => vmState(vm).join(" "))).map((rows) => {
    const [kind] = vmState(rows[0]);
    const values = { n: number(rows.length), state: statusText(shownState(rows[0])).toLocaleLowerCase(language()) };
    return h(
      "span",
      { class: `state ${kind}` },
      shape(kind),
      isStale(rows[0]) ? t("legend.was", values) : `${values.n} ${values.state}`,
    );
  });

/**
 * The state of a node: `away` if the connected node does not reach it; `up`, or why it takes no new VMs, if it does;
 * `unknown` if nothing is known. A node is `drained` when it has neither a vote nor VMs.
 */
export function nodeState(node) {
  const member = memberOf(node.id);
  if (!stream.live) return "unknown";
  if (member?.reached === false) return "away";
  if (node.state === "draining" && member?.role === "observer" && !node.vms) return "drained";
  if (!["ready", undefined].includes(node.state)) return node.state;
  if (member?.reached === null) return node.state; // as the leader says
  return member || node.name === stream.node ? "up" : "unknown";
}

/** The shape for a node. */
export const nodeShape = (node) => shape(statusKind(nodeState(node)));
