// VMs by failure domain and node, for the tree and the grid.
import { centerOf, memberOf } from "../../cluster_state.js";
import { number, t } from "../../i18n.js";
import { rowsOf, stream } from "../../store.js";
import { isStale, nodeState, statusText } from "../status.js";
import { compare } from "./table.js";

const byName = new Intl.Collator(undefined, { numeric: true, sensitivity: "base" }).compare;

/** Roles and restrictions of a node besides its state, the most important first. */
export function nodeTags(node) {
  const member = memberOf(node.id);
  const state = nodeState(node);
  const cordonStates = (node.cordons ?? []).map(
    (cordon) => ({ person: "cordoned", drain: "draining", shutdown: "draining" })[cordon.holder] ?? cordon.holder,
  );
  return [
    member?.role === "leader" && t("member.leader"),
    centerOf(node.id) && t("center"),
    member?.witness && t("member.witness"),
    node.name === stream.node && t("member.here"),
    ...cordonStates
      .filter((candidate) => candidate !== state && !(candidate === "draining" && state === "drained"))
      .map(statusText),
  ].filter(Boolean);
}

/** How many of these VMs run; for an unreachable node, how many ran at its last report. */
export function groupRunningText(vms) {
  const current = vms.filter((vm) => !isStale(vm));
  const counted = current.length ? current : vms;
  return t(current.length ? "tree.running" : "tree.ran", {
    n: number(counted.filter((vm) => vm.state === "running").length),
    all: number(vms.length),
  });
}

/** The managed VMs of a node or member, by name. */
export const vmsOn = ({ id, name }) =>
  [...rowsOf("vms").values()]
    .filter((vm) => vm.ours !== false && [id, name].includes(vm.node))
    .sort((a, b) => byName(a.name, b.name));

/**
 * The VMs in `rows` by node, and the nodes by failure domain: [{domain, nodes: [{id, name, node, vms}]}]. `hidesEmpty`
 * leaves out nodes without VMs. A VM on an unknown node is listed under the name of that node.
 */
export function groupByDomain(rows, { order, hidesEmpty }) {
  const nodes = [...rowsOf("nodes").values()];
  const nodeByKey = new Map(
    nodes.flatMap((node) => [
      [node.id, node],
      [node.name, node],
    ]),
  );
  const groups = new Map(
    hidesEmpty ? [] : nodes.map((node) => [node.id, { id: node.id, name: node.name, node, vms: [] }]),
  );
  for (const vm of rows) {
    const node = nodeByKey.get(vm.node);
    const id = node?.id ?? vm.node;
    if (!groups.has(id)) groups.set(id, { id, name: node?.name ?? vm.node ?? "", node: node ?? null, vms: [] });
    groups.get(id).vms.push(vm);
  }
  const sortedGroups = [...groups.values()].sort((a, b) => byName(a.name, b.name));
  if (order) for (const group of sortedGroups) group.vms.sort(order);
  const domains = Map.groupBy(sortedGroups, (group) => group.node?.domain ?? "");
  // Nodes without a failure domain come last.
  return [...domains]
    .sort(([a], [b]) => !a - !b || byName(a, b))
    .map(([domain, members]) => ({ domain, nodes: members }));
}

/** The function that compares VMs by a column and a direction; null: keep the order of the rows. */
export function vmOrder(columns, sort) {
  const column = sort && columns.find((candidate) => candidate.key === sort.key);
  if (!column?.value) return null;
  const direction = sort.down ? -1 : 1;
  return (a, b) => direction * compare(column.value(a), column.value(b)) || byName(a.name, b.name);
}

/**
 * The VMs of a group while the pointer is on them: in the order of `before`, new ones at the end, removed ones marked.
 */
export function keepOrder(vms, previous) {
  const currentVms = new Map(vms.map((vm) => [vm.id, vm]));
  const previousIds = new Set(previous.map((vm) => vm.id));
  return [
    ...previous.map((vm) => currentVms.get(vm.id) ?? { ...vm, isRemoved: true }),
    ...vms.filter((vm) => !previousIds.has(vm.id)),
  ];
}
