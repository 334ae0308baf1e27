// The list of VMs.
import { needsAttention } from "../../attention.js";
import { watchCluster } from "../../cluster_state.js";
import { withDocumentation } from "../../components/documentation_link.js";
import { emptyState } from "../../components/empty_state.js";
import { gridView } from "../../components/lists/grid_view.js";
import { fullWidthList } from "../../components/lists/resource_page.js";
import { treeView } from "../../components/lists/tree_view.js";
import { isOnUnreachableNode, isRunning, isStale } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { presentMemory, presentVcpu } from "../../components/vm_size.js";
import { mebibytes, number, t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { isAllowed, seesCluster } from "../../permissions.js";
import { to } from "../../router.js";
import { rowsOf, watch, watchStream } from "../../store.js";
import { haState, vmChips, vmColumns } from "./vm_columns.js";
import { watchLastBackups } from "./vm_list_backups.js";
import { relatedLists } from "./vm_list_links.js";
import { watchVmLoads } from "./vm_list_load.js";
import { openVm, returnToLastVm } from "./vm_navigation.js";

// These are loaded when they are first used.
const bulk = lazyModule("pages/vm/vm_bulk.js");
const rowMenu = lazyModule("pages/vm/vm_row_menu.js");

// The actions on several VMs, and the permission for each.
const BULK_PERMISSIONS = {
  start: "vm.power",
  stop: "vm.power",
  reboot: "vm.power",
  off: "vm.power",
  migrate: "vm.migrate",
  snapshots: "vm.snapshot",
  backup: "vmbackup.create",
  tags: "vm.change",
  delete: "vm.delete",
};

/** Resolves with the exports of a module, or with null after telling the user that it cannot be loaded. */
const loadOrTell = (module) =>
  module.load().catch(() => {
    toast(t("list.not-loaded"), "fault");
    return null;
  });

/** The `selection` of the list; null if the user may do nothing with several VMs. */
function vmSelection() {
  const actions = Object.entries(BULK_PERMISSIONS)
    .filter(([, permission]) => isAllowed(permission))
    .map(([name]) => ({
      text: t(`bulk.${name}`),
      danger: name === "delete",
      isOffered: () => name !== "migrate" || rowsOf("nodes").size !== 1,
      run: async (vms) => (await loadOrTell(bulk))?.BULK_ACTIONS[name](vms),
    }));
  return actions.length ? { actions, isSelectable: (vm) => vm.ours !== false && isAllowed("vm.power", vm.project) } : null;
}

// A user of single projects knows neither the nodes nor their failover.
const isKnown = ({ id, key = id }) => seesCluster() || !["ha", "foreign", "tree", "grid"].includes(key);

const menuItems = async (vm) => (await loadOrTell(rowMenu))?.rowMenuItems(vm) ?? [];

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
    columns: vmColumns().filter(isKnown),
    watchLive(listener) {
      const stops = [watchVmLoads(listener), watchLastBackups(listener)];
      return () => stops.forEach((stop) => stop());
    },
    selection: vmSelection(),
    rowMenu: isAllowed("vm.power") ? menuItems : null,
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
    ].filter(isKnown),
    chips: vmChips().filter(isKnown),
    related: relatedLists("vms"),
    layouts: [
      { id: "table", label: t("layout.table"), icon: "table" },
      { id: "tree", label: t("layout.tree"), icon: "tree", make: treeView },
      { id: "grid", label: t("layout.grid"), icon: "grid", make: gridView },
    ].filter(isKnown),
    subscribeTo: [
      watchCluster,
      (draw) => watch("protections", draw),
      (draw) => watchStream((type) => type === "connection" && draw()),
    ],
    fingerprint: (vm) => `${isStale(vm)} ${haState(vm)}`,
    open: openVm,
    address: (vm) => to("machines", vm.id),
    empty: () =>
      emptyState(
        t("empty.vms"),
        withDocumentation(t("empty.vms.say"), "vms/virtual-machines"),
        t("vm.create"),
        to("machines", "new"),
      ),
    secondary: { text: t("imports.title"), short: t("imports.short"), address: to("machines", "imports") },
    create: { text: t("vm.create"), short: t("create"), address: to("machines", "new") },
  });
}

/** The page of the list; `options` are those of `listPage`. */
function vmListPage(options) {
  const page = fullWidthList("machines", options, (rest) => rest.length === 0);
  returnToLastVm(page.table);
  return page;
}
