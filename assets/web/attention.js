// What needs an administrator's attention: for each item the reason and one thing to do. Reads rows, returns items.
// An item may follow from the absence of its `nodes`, or of any node if it `needsAllNodes`; see `attention_causes.js`.
import {
  destinationItems,
  failedDestination,
  followsFrom,
  RANKS,
  runItems,
  withConsequences,
  withIncident,
} from "./attention_causes.js";
import {
  cluster,
  memberOf,
  members,
  quorumProblem,
  quorumProblemText,
  readOnlyReason,
  unreachableSince,
} from "./cluster_state.js";
import { memoryLimit, usageLevel } from "./components/capacity.js";
import { isBatch, isCancelled, operationTitle } from "./components/frame/operations_drawer.js";
import { stateReason } from "./components/server_messages.js";
import { statusKind, statusText } from "./components/status.js";
import { failoverPolicy, isUnprotected, protectionText } from "./failover_state.js";
import { bytes, causeText, duration, errorText, language, mebibytes, number, t, timeOfDay } from "./i18n.js";
import { seesCluster } from "./permissions.js";
import { replicaNeedsAttention, replicasOf, replicaState, replicaText, takeoverText } from "./replica_state.js";
import { to } from "./router.js";
import { loadState, rowsOf, stream } from "./store.js";

/** The lists of the store that the items are made from. */
export const ATTENTION_LISTS = `vms nodes pools images networks operations replicas failover protections decisions alerts
  destinationStates hostRun update`.split(/\s+/);
const RECENT_FAILURE_MS = 3_600_000;
const RECENT_FAILOVER_MS = 86_400_000;
const MAX_SEPARATE_VMS = 3;
const VM_RULES = ["vm-down", "vm-crashed"];
const ORDER = { fault: 0, attn: 1, work: 2, unknown: 3 };
const QUORUM_TEXTS = { quorum: "quorum.word", leader: "quorum.word.leader", part: "quorum.word.part" };

/** For `tells` of an item: whether an alert has one of these rules and, if `ids` are given, is about one of them. */
const alertsOf = (rules, ids) => (alert) => rules.includes(alert.rule) && (!ids || ids.some((id) => alert.object?.includes(id)));

const openText = (name) => t("need.open", { name });

/** Whether a VM has a problem, or is not in its desired state. A user's pause, or that of a migration, is none. */
export const needsAttention = (vm) =>
  Boolean(vm.problem) || (["fault", "attn"].includes(statusKind(vm.state)) && !["migration", "user"].includes(vm.state_reason));

const shownState = (vm) => statusText(vm.problem && vm.state !== "frozen" ? "failed" : vm.state).toLowerCase();

function vmItem(vm) {
  const kind = vm.problem ? "fault" : statusKind(vm.state);
  const failedAt = failedDestination(vm);
  const why =
    (vm.state === "frozen" && t("verdict.frozen.say")) ||
    (vm.problem && errorText(vm.problem)) ||
    (vm.state_reason && t("need.reason", { reason: stateReason(vm) })) ||
    t("need.no-reason");
  return {
    kind,
    title: t("need.vm", { name: vm.name, state: shownState(vm) }),
    why: failedAt ? "" : why,
    failedAt,
    text: openText(vm.name),
    address: to("machines", vm.id),
    tells: alertsOf(VM_RULES, [vm.id]),
    nodes: [vm.node],
  };
}

/** One item for each VM, or one for many VMs with the same cause. */
function vmItems(vms) {
  const groups = Object.values(
    Object.groupBy(vms, (vm) => `${vm.state} ${vm.problem?.code ?? ""} ${vm.problem?.detail ?? vm.state_reason}`),
  );
  return groups.flatMap((group) => {
    const first = vmItem(group[0]);
    if (group.length <= MAX_SEPARATE_VMS) return group.map(vmItem);
    const names = `${group
      .slice(0, 3)
      .map((vm) => vm.name)
      .join(", ")}…`;
    const state = shownState(group[0]);
    return [
      {
        ...first,
        title: t("need.vms", { n: number(group.length), state, names }),
        text: t("need.show"),
        address: `${to("machines")}?show=attention`,
        nodes: group.map((vm) => vm.node),
        tells: alertsOf(VM_RULES, group.map((vm) => vm.id)),
      },
    ];
  });
}

/** Whether a pool works on some nodes only: the others may have no volume group for it. */
export const isUsedInPart = (pool) => Boolean(pool.problem) && pool.nodes.some((share) => !share.problem);

function poolItem(pool) {
  const address = to("storage", pool.id);
  const waiting = pool.waiting_vms ?? [];
  if (waiting.length)
    return {
      kind: "fault",
      title: t("need.pool.waiting", { name: pool.name, n: number(waiting.length) }),
      why: waiting.slice(0, MAX_SEPARATE_VMS).join(", ") + (waiting.length > MAX_SEPARATE_VMS ? "…" : ""),
      tells: alertsOf(["pool-unavailable", "pool-full"], [pool.id]),
      waitsFor: pool.name,
      text: openText(pool.name),
      address,
    };
  if (pool.problem)
    return {
      kind: isUsedInPart(pool) ? "attn" : "fault",
      title: t(isUsedInPart(pool) ? "need.pool.part" : "need.pool", { name: pool.name }),
      why: causeText(pool.problem),
      tells: alertsOf(["pool-unavailable", "pool-unclaimed"], [pool.id]),
      lostPool: pool.name,
      nodes: pool.nodes.filter((share) => share.problem).map((share) => share.node),
      isPlannable: true,
      text: openText(pool.name),
      address,
    };
  const capacity = pool.capacity_bytes;
  const level = capacity ? usageLevel(1 - pool.free_bytes / capacity, 1 - pool.reserved_bytes / capacity) : "used";
  if (level === "used") return null;
  const why = t("need.pool.say", { free: bytes(pool.free_bytes), reserve: bytes(pool.reserved_bytes) });
  return {
    kind: level === "over" ? "fault" : "attn",
    title: t(level === "over" ? "need.pool.over" : "need.pool.near", { name: pool.name }),
    tells: alertsOf(["pool-full", "pool-low"], [pool.id]),
    why,
    text: openText(pool.name),
    address,
  };
}

function nodeItem(node) {
  const free = memoryLimit(node) - (node.memory_reserve_mb ?? 0) - node.memory_used_mb;
  if (free >= node.memory_mb * 0.05) return null;
  return {
    kind: "attn",
    title: t("need.node", { name: node.name }),
    why: t("need.node.say", { free: mebibytes(Math.max(0, free)), kept: mebibytes(node.memory_reserve_mb ?? 0) }),
    text: openText(node.name),
    address: to("nodes", node.name),
  };
}

/** Nodes without KVM. Their VMs are many times slower, which is easily overlooked, or do not start. */
function emulationItem() {
  const slow = [...rowsOf("nodes").values()].filter((node) => node.acceleration === "tcg");
  if (!slow.length) return null;
  const names = fewNames(slow.map((node) => node.name));
  return {
    kind: "attn",
    title: t(slow.length === 1 ? "need.slow.one" : "need.slow", { n: number(slow.length), names }),
    why: t("need.slow.say"),
    text: openText(slow[0].name),
    address: to("nodes", slow[0].name),
  };
}

/** Unreachable members, a cluster that accepts no changes, and centers that do not serve. They come first. */
function clusterItems() {
  const address = to("cluster");
  const text = t("need.cluster");
  const shut = readOnlyReason();
  const vmCount = (member) =>
    [...rowsOf("vms").values()].filter((vm) => vm.node === member.name || vm.node === member.id).length;
  const unreachable = members()
    .filter((member) => member.reached === false && member.state === "member")
    .map((member) => {
      const since = unreachableSince(member.id);
      const count = vmCount(member);
      const why = [
        since ? t("need.away.since", { for: duration((Date.now() - since) / 1000) }) : t("need.away.say"),
        count > 0 && t(count === 1 ? "need.away.one" : "need.away.vms", { n: number(count) }),
        takeoverText(member.name),
      ];
      return {
        kind: "fault",
        title: t("need.away", { name: member.name }),
        tells: alertsOf(["node-unreachable"], [member.id]),
        rank: RANKS.incident,
        lostNode: member.name,
        nodes: [member.name],
        isPlannable: true,
        isOutage: true,
        explains: followsFrom([member.name]),
        why: why.filter(Boolean).join(" "),
        text: takeoverText(member.name) ? t("need.show") : openText(member.name),
        address: takeoverText(member.name) ? replicasOf(member.name) : to("nodes", member.name),
      };
    });
  const centers = cluster.centers
    .filter((center) => center.problem)
    .map((center) => ({
      kind: "attn",
      title: t("need.center", { name: center.name }),
      why: causeText(center.problem),
      nodes: [center.name],
      isPlannable: true,
      text,
      address,
    }));
  const explains = followsFrom(unreachable.map((item) => item.lostNode));
  const parted = cluster.membership?.parted;
  return [
    parted && { rank: RANKS.node, kind: "fault", title: t("need.parted"), why: t("need.parted.say", { names: parted }), text, address },
    shut && { rank: RANKS.quorum, kind: "fault", title: shut, why: t("need.shut.say"), text, address, isOutage: true, explains },
    ...unreachable,
    ...centers,
  ];
}

const imageItem = (image) =>
  image.problem && {
    kind: "fault",
    title: t("need.image", { name: image.name }),
    why: errorText(image.problem),
    text: openText(image.name),
    address: to("images", image.id),
  };

const networkItem = (net) =>
  net.problem
    ? {
        kind: "fault",
        title: t("need.network.problem", { name: net.name }),
        why: causeText(net.problem),
        text: openText(net.name),
        address: to("network", net.id),
      }
    : fullNetworkItem(net);
const fullNetworkItem = (net) =>
  net.cidr &&
  !net.free && {
    kind: "attn",
    title: t("need.network", { name: net.name }),
    why: t("need.network.say", { n: number(net.leased), cidr: net.cidr }),
    text: openText(net.name),
    address: to("network", net.id),
  };

/** VMs whose second copy cannot be used. An unreachable node is an item of its own. */
function replicaItems() {
  const isExplained = (row) => row.copies.some((copy) => memberOf(copy.node)?.reached === false);
  const rows = [...rowsOf("replicas").values()].filter((row) => replicaNeedsAttention(row) && !isExplained(row));
  const items = rows.map((row) => ({
    kind: statusKind(replicaState(row)),
    title: t("need.replica", { name: row.name, state: statusText(replicaState(row)).toLocaleLowerCase(language()) }),
    why: replicaText(row),
    text: openText(row.name),
    address: to("machines", row.id, "protection", "copies"),
  }));
  if (items.length <= MAX_SEPARATE_VMS) return items;
  return [
    {
      kind: items.some((item) => item.kind === "fault") ? "fault" : "attn",
      title: t("need.replicas", { n: number(items.length) }),
      why: t("need.replicas.say"),
      text: t("need.show"),
      address: `${to("replicas")}?show=attention`,
    },
  ];
}

const fewNames = (names) => names.slice(0, MAX_SEPARATE_VMS).join(", ") + (names.length > MAX_SEPARATE_VMS ? "…" : "");

/** VMs with replicated disks that would not survive a failure. While failover is off, a banner says so for all. */
function unprotectedItem() {
  const rows = failoverPolicy()?.armed ? [...rowsOf("protections").values()].filter(isUnprotected) : [];
  if (!rows.length) return null;
  const [first] = rows;
  const isOne = rows.length === 1;
  return {
    kind: "attn",
    title: t(isOne ? "need.unprotected.one" : "need.unprotected", { n: number(rows.length), names: fewNames(rows.map((row) => row.vm)) }),
    why: isOne ? protectionText(first) : t("need.unprotected.say"),
    text: t("need.show"),
    address: `${to("replicas")}?show=unprotected`,
    tells: alertsOf(["vm-unprotected"]),
    needsAllNodes: true,
    isPlannable: true,
  };
}

/** The failovers of the last day, by the node that has failed. After an hour they no longer count as a problem. */
function failoverItems() {
  const ageMs = (decision) => Date.now() - Date.parse(decision.at);
  const recent = [...rowsOf("decisions").values()]
    .filter((decision) => decision.action === "failover" && ageMs(decision) < RECENT_FAILOVER_MS)
    .sort((a, b) => ageMs(a) - ageMs(b));
  return [...Map.groupBy(recent, (decision) => decision.node)].map(([node, decisions]) => {
    const names = [...new Map(decisions.map((decision) => [decision.vm_id, decision.vm])).values()];
    return {
      kind: ageMs(decisions[0]) < RECENT_FAILURE_MS ? "attn" : "unknown",
      title: t(names.length === 1 ? "need.failover.one" : "need.failover", { n: number(names.length), names: fewNames(names), node }),
      why: t("need.failover.say", { time: timeOfDay(Date.parse(decisions[0].at)) }),
      text: t("need.failover.show"),
      address: to("replicas", "decisions", decisions[0].id),
      tells: alertsOf(["failover"]),
      nodes: [node],
      aside: memberOf(node)?.reached !== false && { text: t("need.failover.rest"), address: to("incident") },
    };
  });
}

/** The operations that failed in the last hour, unless a later one on the same object exists. */
function recentFailures() {
  const operations = [...rowsOf("operations").values()];
  const isRepeated = (one) => operations.some((other) => other.subject_id === one.subject_id && other.created_at > one.created_at);
  return operations.filter(
    (each) =>
      each.state === "failed" &&
      each.problem?.code !== "overtaken" &&
      !isCancelled(each) &&
      Date.now() - Date.parse(each.finished_at) <= RECENT_FAILURE_MS &&
      !isRepeated(each),
  );
}

/** If a backup destination is the cause, its own item says so in place of the error. */
function operationItem(operation) {
  const failedAt = failedDestination(operation);
  const [text, address] = isBatch(operation)
    ? [t("batch.show"), to("operations", operation.id)]
    : operation.noun === "vm" && rowsOf("vms").has(operation.subject_id)
      ? [openText(operation.subject_name), to("machines", operation.subject_id)]
      : [t("need.operations"), `${to("operations")}?show=failed`];
  return {
    kind: "attn",
    title: t("need.operation", { what: operationTitle(operation) }),
    why: operation.problem && !failedAt ? errorText(operation.problem) : "",
    failedAt,
    text,
    address,
  };
}

/**
 * The alerts that have not ended: {count, kind, rules}. `count` is a text, empty without alerts. `kind` is the shape of
 * the worst one that nobody has acknowledged or silenced, or empty.
 */
export function alertSummary(alerts = [...rowsOf("alerts").values()]) {
  const open = alerts.filter((alert) => alert.state === "active");
  return {
    count: alerts.length ? number(alerts.length) + (loadState("alerts").hasOlder ? "+" : "") : "",
    kind: open.some((alert) => alert.severity === "critical") ? "fault" : open.length ? "attn" : "",
    rules: [...new Set(alerts.map((alert) => alert.rule))],
  };
}

/** The items, and one for the alerts whose facts none of them tells. An item is as severe as the alerts that it tells. */
function withAlerts(items) {
  const alerts = [...rowsOf("alerts").values()];
  const others = alerts.filter((alert) => !items.some((item) => item.tells?.(alert)));
  const rated = items.map((item) => {
    const kind = item.tells && alertSummary(alerts.filter(item.tells)).kind;
    return { ...item, isAlarming: kind === "fault", kind: kind && ORDER[kind] < ORDER[item.kind] ? kind : item.kind };
  });
  const { count, kind, rules } = alertSummary(others);
  if (!count) return rated;
  const key = others.length < alerts.length ? "need.alerts.more" : "need.alerts";
  const why = [rules.join(", "), !kind && t("need.alerts.handled")].filter(Boolean).join(" · ");
  return [...rated, { kind: kind || "unknown", title: t(key, { n: count }), why, text: t("need.show"), address: to("alerts") }];
}

/**
 * All items, the most urgent first: {kind, title, why, text, address, consequences}. An item that another one explains
 * is among the `consequences` of that. `halted`: why this node accepts no commands.
 */
export function attentionItems(halted = "") {
  const vms = [...rowsOf("vms").values()];
  const [bad, failures] = [vms.filter(needsAttention), recentFailures()];
  const listed = new Set(bad.map((vm) => vm.id));
  const foreign = vms.filter((vm) => vm.ours === false).length;
  const lines = [
    halted && { rank: RANKS.node, kind: "fault", title: t("need.halted"), why: halted, text: t("place.events"), address: to("events") },
    ...clusterItems(),
    ...runItems(),
    ...destinationItems([...failures, ...bad]),
    emulationItem(),
    ...vmItems(bad),
    ...replicaItems(),
    ...failoverItems(),
    unprotectedItem(),
    ...[...rowsOf("nodes").values()].map(nodeItem),
    ...(seesCluster() ? [...rowsOf("pools").values()].map(poolItem) : []),
    ...[...rowsOf("images").values()].map(imageItem),
    ...[...rowsOf("networks").values()].map(networkItem),
    ...failures.filter((operation) => !listed.has(operation.subject_id)).map(operationItem),
    foreign > 0 && {
      kind: "unknown",
      title: t(foreign === 1 ? "need.foreign.one" : "need.foreign", { n: number(foreign) }),
      why: t(foreign === 1 ? "need.foreign.one.say" : "need.foreign.say"),
      text: t("need.show"),
      address: `${to("machines")}?show=foreign`,
    },
  ];
  const urgency = (item) => item.rank ?? ORDER[item.kind];
  return withConsequences(withAlerts(withIncident(lines.filter(Boolean))).sort((a, b) => urgency(a) - urgency(b)));
}

/** The status of the cluster, the same on every page: {kind, word, cause}. The worst of what needs attention decides. */
export function overallStatus() {
  if (stream.disconnectedAt > 0)
    return { kind: "attn", word: t("live.lost"), cause: t("cluster.before", { node: stream.node }) };
  const problem = quorumProblem();
  if (problem) return { kind: "fault", word: t(QUORUM_TEXTS[problem]), cause: quorumProblemText(problem) };
  if (cluster.membership && !cluster.membership.leader)
    return { kind: "work", word: t("quorum.word.election"), cause: t("quorum.no-leader") };
  const [worst] = attentionItems(stream.halted)
    .filter((item) => item.kind !== "unknown")
    .sort((a, b) => ORDER[a.kind] - ORDER[b.kind]);
  const state = { fault: "faulty", attn: "attention", work: "working" }[worst?.kind] ?? "healthy";
  return { kind: statusKind(state), word: statusText(state), cause: worst?.title ?? t("over.calm") };
}
