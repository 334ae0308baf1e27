// The items of `attention.js` that explain others: an incident, runs on the hosts, and backup destinations that fail.
// Each has `explains(item)`, and `withConsequences` puts those items below it.
import { memberOf } from "./cluster_state.js";
import { number, t, timeOfDay } from "./i18n.js";
import { to } from "./router.js";
import { rowsOf } from "./store.js";

/** Items with a rank come before all others, in this order. */
export const RANKS = { node: -4, quorum: -3, incident: -2, run: -1 };
const RUN_KINDS = { checking: "work", running: "work", cancelling: "work", paused: "attn", stopped: "fault" };
const UPDATE_KINDS = { checking: "work", installing: "work", stopped: "fault" };
const DESTINATION_CODES = ["destination-failed", "destination-full", "destination-unreachable"];

let incident = null;
const incidentListeners = new Set();

/** Say what the node knows of the present incident, or null: {kind, title, why, nodes, pools}. */
export function setIncident(present) {
  if (JSON.stringify(present) === JSON.stringify(incident)) return;
  incident = present;
  for (const listener of incidentListeners) listener();
}

/** Call `listener` when the incident changes. Returns a function that stops it. */
export function watchIncident(listener) {
  incidentListeners.add(listener);
  return () => incidentListeners.delete(listener);
}

/** The name of a node that is given by its ID or name. */
export const nodeName = (node) => memberOf(node)?.name ?? node;

/** For `explains`: whether an item follows from the absence of the nodes with these names. */
export const followsFrom = (names) => (item) =>
  Boolean(item.needsAllNodes ? names.length : item.nodes?.length && item.nodes.every((node) => names.includes(nodeName(node))));

/** The items with the incident in place of those that name its causes. */
export function withIncident(items) {
  if (!incident) return items;
  const quorum = items.find((item) => item.rank === RANKS.quorum);
  const isNamed = (item) => item === quorum || (!quorum && (incident.nodes.includes(item.lostNode) || incident.pools.includes(item.lostPool)));
  const named = items.filter(isNamed);
  const item = {
    rank: RANKS.quorum,
    kind: quorum ? "fault" : incident.kind,
    title: quorum?.title ?? incident.title,
    why: [quorum?.why, incident.why].filter(Boolean).join(" "),
    text: t("incident.open"),
    address: to("incident"),
    isOutage: true,
    tells: (alert) => named.some((each) => each.tells?.(alert)) || (alert.rule === "node-silent" && incident.nodes.includes(nodeName(alert.object))),
    explains: (each) => (quorum?.explains ?? followsFrom(incident.nodes))(each) || incident.pools.includes(each.waitsFor),
  };
  return [item, ...items.filter((each) => !named.includes(each))];
}

/** Planned work explains the absence of a node, but nothing that has raised a critical alert. */
const plannedOn = (names) => (item) => !item.isAlarming && (item.isPlannable ?? false) && followsFrom(names)(item);

function hostRunItem() {
  const run = rowsOf("hostRun").get("cluster");
  if (!RUN_KINDS[run?.state]) return null;
  const inTurn = run.hosts.filter((host) => !["check", "waiting", "done"].includes(host.step));
  const done = run.hosts.filter((host) => host.step === "done").length;
  const what = t(`need.run.kind.${run.kind}`, run.hosts[0] ?? { name: "?" });
  const why = [
    run.hosts.length > 1 && t("need.run.done", { n: number(done), all: number(run.hosts.length) }),
    ...inTurn.map((host) => t(host.failed ? "need.run.failed" : "need.run.turn", host)),
    ["running", "cleaning"].includes(run.test) && t("need.run.testing"),
    run.test === "failed" && run.state === "stopped" && t("need.run.test-failed"),
  ];
  return {
    rank: RANKS.run,
    kind: RUN_KINDS[run.state],
    title: t(`need.run.is.${["paused", "stopped"].includes(run.state) ? run.state : "running"}`, { what }),
    why: why.filter(Boolean).join(" "),
    text: t("need.run.show"),
    address: to("updates", "hosts"),
    tells: (alert) => alert.rule === "host-run-stopped",
    explains: plannedOn(inTurn.map((host) => host.name)),
  };
}

function updateItem() {
  const update = rowsOf("update").get("cluster");
  if (!UPDATE_KINDS[update?.state]) return null;
  const what = t(update.rollback ? "need.run.kind.rollback" : "need.run.kind.update", { release: update.to_release });
  const inTurn = update.state === "installing" ? update.nodes.filter((node) => node.state === "turn") : [];
  return {
    rank: RANKS.run,
    kind: UPDATE_KINDS[update.state],
    title: t(`need.run.is.${update.state === "stopped" ? "stopped" : "running"}`, { what }),
    why: inTurn.map((node) => t("need.run.turn", node)).join(" "),
    text: t("need.run.show"),
    address: to("updates"),
    tells: (alert) => alert.rule === "update-stopped",
    explains: plannedOn(inTurn.map((node) => node.name)),
  };
}

/** An upgrade or reboot of hosts, and an update of girginosvm, until they have ended. */
export const runItems = () => [hostRunItem(), updateItem()];

/** The name of the backup destination that has made an operation or a VM fail, or an empty text. */
export function failedDestination({ problem }) {
  if (!DESTINATION_CODES.includes(problem?.code)) return "";
  return [...rowsOf("destinationStates").values()].find(({ name }) => problem.detail.match(/destination ([^\s:]+)/)?.[1] === name)?.name ?? "";
}

/** One item for each destination that fails, or that has made some of these operations and VMs fail. */
export const destinationItems = (failures) =>
  [...rowsOf("destinationStates").values()].map(({ id, name, state, failing_since: since, failing_only_on: nodes }) => {
    const failed = failures.filter((each) => failedDestination(each) === name);
    if (!since && !failed.length) return null;
    const isRefusing = state === "unreachable" && failed.some(({ problem }) => /connection refused/i.test(problem.detail));
    const why = [
      since && t("need.destination.since", { time: timeOfDay(Date.parse(since)) }),
      nodes.length > 0 && t("need.destination.nodes", { names: nodes.join(", ") }),
    ];
    return {
      kind: since && !nodes.length ? "fault" : "attn",
      title: t(`need.destination.${!since ? "was" : isRefusing ? "refusing" : state}`, { name }),
      why: why.filter(Boolean).join(" "),
      text: t("need.open", { name }),
      address: to("backups", "destinations"),
      isOutage: Boolean(since),
      tells: (alert) => alert.rule === "destination-failing" && alert.object === id,
      explains: (item) => item.failedAt === name,
    };
  });

/** These ordered items, each with its `consequences`: the others that it is the first to explain. */
export function withConsequences(items) {
  const causes = items.filter((item) => item.explains);
  const below = new Map(causes.map((cause) => [cause, []]));
  const top = items.filter((item) => {
    const isAbove = (cause) => cause !== item && (!item.explains || item.lostNode) && (!cause.lostNode || !item.lostNode);
    const cause = causes.find((each) => isAbove(each) && each.explains(item));
    below.get(cause)?.push(item);
    return !cause;
  });
  const flattened = (item) => (below.get(item) ?? []).flatMap((each) => [each, ...flattened(each)]);
  return top.map((item) => ({ ...item, consequences: flattened(item) }));
}
