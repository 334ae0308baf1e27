// The list of VMs.
import { needsAttention } from "../../attention.js";
import { watchCluster } from "../../cluster_state.js";
import { withDocumentation } from "../../components/documentation_link.js";
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { gridView } from "../../components/lists/grid_view.js";
import { treeView } from "../../components/lists/tree_view.js";
import { isOnUnreachableNode, isRunning, isStale, statusText, vmMark } from "../../components/status.js";
import { memoryCell, presentMemory, presentVcpu, vcpuCell } from "../../components/vm_size.js";
import { mebibytes, number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { watchStream } from "../../store.js";
import { vmSelection } from "./vm_bulk.js";
import { openVm, vmListPage } from "./vm_navigation.js";

/** The columns of the list. */
const vmColumns = () => [
  { key: "state", label: t("col.state"), class: "k-state", value: (vm) => statusText(vm.state), cell: vmMark },
  { key: "name", label: t("col.name"), class: "name k-name", head: true, value: (vm) => vm.name, cell: nameCell },
  {
    key: "address",
    label: t("col.address"),
    class: "k-a",
    value: (vm) => sortable(vm.addresses?.[0]),
    cell: (vm) => vm.addresses?.[0] ?? "",
  },
  { key: "node", label: t("col.node"), class: "k-b", value: (vm) => vm.node, cell: (vm) => vm.node },
  { key: "vcpu", label: t("col.vcpu"), class: "num", value: presentVcpu, cell: (vm) => vcpuCell(vm) },
  { key: "memory", label: t("col.memory"), class: "num", value: presentMemory, cell: memoryCell },
  {
    key: "disk",
    label: t("col.disk"),
    class: "num p3",
    value: (vm) => vm.disk_gb,
    cell: (vm) => (vm.disk_gb ? `${number(vm.disk_gb)} GiB` : "–"),
  },
  { key: "image", label: t("col.image"), class: "p2", value: (vm) => vm.image, cell: (vm) => vm.image },
  { key: "project", label: t("col.project"), class: "p4", value: (vm) => vm.project, cell: (vm) => vm.project },
];

function nameCell(vm) {
  const tag = vm.ours === false ? statusText("foreign") : vm.restart_needed && t("view.restart");
  const style = vm.restart_needed ? "tag restart" : "tag";
  return tag
    ? h("span", { class: "name-and-tags" }, h("span", { class: "clip" }, vm.name), h("span", { class: style }, tag))
    : vm.name;
}

function sortable(address) {
  return (address ?? "")
    .split(".")
    .map((part) => part.padStart(3, "0"))
    .join(".");
}

function totals(rows) {
  const sum = (valueOf) => rows.reduce((total, vm) => total + (valueOf(vm) || 0), 0);
  return [
    t(rows.length === 1 ? "vms.one" : "vms.n", { n: number(rows.length) }),
    `${number(sum(presentVcpu))} vCPU`,
    mebibytes(sum(presentMemory)),
  ];
}

/** The page. */
export function vmsPage() {
  return vmListPage({
    kind: "vms",
    title: t("place.machines"),
    columns: vmColumns(),
    selection: vmSelection(),
    footer: totals,
    sort: "name",
    text: (vm) =>
      [vm.name, vm.image, vm.project, vm.id, vm.external_id, vm.addresses, vm.macs, vm.tags].flat().join(" "),
    views: [
      { id: "all", label: t("view.all"), matches: () => true },
      { id: "attention", label: t("view.attention"), matches: (vm) => needsAttention(vm) || isOnUnreachableNode(vm) },
      { id: "running", label: t("view.running"), matches: isRunning },
      { id: "restart", label: t("view.restart"), matches: (vm) => Boolean(vm.restart_needed) },
      { id: "foreign", label: t("view.foreign"), matches: (vm) => vm.ours === false },
    ],
    chips: [
      { id: "state", label: t("col.state"), value: (vm) => vm.state, valueText: statusText },
      { id: "node", label: t("col.node"), value: (vm) => vm.node, valueText: (value) => value },
    ],
    layouts: [
      { id: "table", label: t("layout.table"), icon: "table" },
      { id: "tree", label: t("layout.tree"), icon: "tree", make: treeView },
      { id: "grid", label: t("layout.grid"), icon: "grid", make: gridView },
    ],
    subscribeTo: [watchCluster, (draw) => watchStream((type) => type === "connection" && draw())],
    fingerprint: isStale,
    open: openVm,
    address: (vm) => to("machines", vm.id),
    empty: () =>
      emptyState(
        t("empty.vms"),
        withDocumentation(t("empty.vms.say"), "virtual-machines"),
        t("vm.create"),
        to("machines", "new"),
      ),
    secondary: { text: t("imports.title"), short: t("imports.short"), address: to("machines", "imports") },
    create: { text: t("vm.create"), short: t("create"), address: to("machines", "new") },
  });
}
