// All VMs: whether each is protected, where it runs, and the state of its copies or its shared pools.
import { withDocumentation } from "../../components/documentation_link.js";
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { nameColumn, resourcePage } from "../../components/lists/resource_page.js";
import { stateMark } from "../../components/status.js";
import {
  isProtectionStale,
  isUnprotected,
  protectionOf,
  protectionRank,
  protectionState,
  protectionText,
  watchFailover,
} from "../../failover_state.js";
import { number, t } from "../../i18n.js";
import {
  otherCopy,
  replicaNeedsAttention,
  replicaRank,
  replicaState,
  replicaText,
  vmCopy,
} from "../../replica_state.js";
import { to } from "../../router.js";
import { rowsOf, watch } from "../../store.js";
import { failoverHeader } from "./failover_header.js";
import { failoverNodesPage } from "./failover_nodes.js";
import { failoverSettingsPage } from "./failover_settings.js";
import { failoverDecisionsPage } from "./failover_timeline.js";
import { protectButton } from "../vm/vm_protect.js";
import { reservedMemoryPage } from "./reserved_memory.js";
import { failoverSection } from "./vm_failover.js";
import { replicaProgress, replicaSection } from "./vm_replicas.js";
import { standbySection } from "./vm_standby.js";

const withoutCopies = (row) => row.shared ?? row.plain;
const nodeOf = (row) => (withoutCopies(row) ?? vmCopy(row))?.node ?? "";
const otherNodeOf = (row) => withoutCopies(row)?.standby ?? otherCopy(row)?.node ?? "";
const disksOf = (row) => withoutCopies(row)?.shared_pools.join(", ") ?? replicaState(row);
const diskRank = (row) => (withoutCopies(row) ? Infinity : replicaRank(row));
const hasDiskProblem = (row) => !withoutCopies(row) && replicaNeedsAttention(row);
const offer = (row) => row.plain && protectButton(row, row.plain);
const priorityOf = (row) => protectionOf(row)?.priority ?? 0;
// A problem of the copies comes first, since it is also the reason for missing protection.
const detailsOf = (row) =>
  withoutCopies(row) || replicaState(row) === "in-sync" ? protectionText(row, { isShort: true }) : replicaText(row);
// Protection, reachability and operations are in no row.
const subscribeTo = [watchFailover, (draw) => watch("operations", draw)];
const OTHER_TABS = new Map([
  ["nodes", failoverNodesPage],
  ["memory", reservedMemoryPage],
  ["decisions", failoverDecisionsPage],
  ["settings", failoverSettingsPage],
]);

/** The page; `rest`: the address after `replicas`. */
export function replicasPage(rest) {
  if (OTHER_TABS.has(rest[0])) return OTHER_TABS.get(rest[0])(...rest.slice(1));
  const page = vmsTab(rest);
  return { ...page, stay: (name, nextRest) => !OTHER_TABS.has(nextRest[0]) && page.stay(name, nextRest) };
}

function diskSection({ id, shared }) {
  const vm = rowsOf("vms").get(id);
  if (!shared) return replicaSection(vm ?? { id, ours: false });
  return vm && standbySection(vm, shared.shared_pools.map((pool) => ({ pool })));
}

const plainSection = (row) =>
  h("section", { class: "section failover" }, h("p", {}, protectionText(row)), h("div", { class: "btns" }, offer(row)));

const vmsTab = (rest) =>
  resourcePage({
    name: "replicas",
    kind: "failoverVms",
    rest,
    list: {
      header: failoverHeader("vms"),
      sort: "state",
      subscribeTo,
      fingerprint: (row) => [disksOf(row), protectionState(row), priorityOf(row), detailsOf(row), row.plain?.protect].join(),
      text: (row) => [row.name, ...(row.copies?.map((copy) => copy.node) ?? [nodeOf(row), otherNodeOf(row), disksOf(row)])].join(" "),
      footer: (rows) => [t(rows.length === 1 ? "vms.one" : "vms.n", { n: number(rows.length) })],
      views: [
        { id: "all", label: t("view.all"), matches: () => true },
        { id: "unprotected", label: t("view.unprotected"), matches: isUnprotected, isUnknown: isProtectionStale },
        { id: "attention", label: t("view.copies"), matches: hasDiskProblem, isUnknown: isProtectionStale },
      ],
      chips: [{ id: "node", label: t("col.node"), value: nodeOf, valueText: (value) => value }],
      empty: () => emptyState(t("empty.replicas"), withDocumentation(t("empty.replicas.say"), "ha/high-availability")),
      columns: [
        {
          key: "state",
          label: t("col.protection"),
          class: "k-state",
          value: (row) => `${protectionRank(row)} ${diskRank(row)}`,
          cell: (row) => stateMark(protectionState(row)),
        },
        nameColumn(),
        { key: "node", label: t("col.runs-on"), class: "k-a labelled", value: nodeOf, cell: nodeOf },
        { key: "other", label: t("col.standby"), class: "k-b labelled", value: otherNodeOf, cell: (row) => offer(row) || otherNodeOf(row) },
        {
          key: "copies",
          label: t("tab.disks"),
          class: "p2 replica-state labelled",
          value: diskRank,
          cell: (row) => (row.plain ? "" : row.shared ? t("standby.pools", { pools: disksOf(row) }) : [stateMark(replicaState(row)), replicaProgress(row)]),
        },
        { key: "priority", label: t("col.priority"), class: "p4 num", value: priorityOf, cell: priorityOf },
        {
          key: "say",
          label: t("col.say"),
          class: "p3 wide",
          value: detailsOf,
          cell: (row) => h("span", { title: detailsOf(row) }, detailsOf(row)),
        },
      ],
    },
    detail: {
      alsoWatch: ["vms", "nodes", "pools"],
      subscribeTo,
      subtitle: (row) => h("a", { class: "link", href: to("machines", row.id) }, t("replica.open-vm")),
      body: (row) => (row.plain ? [plainSection(row)] : [failoverSection(row), diskSection(row)]),
    },
  });
