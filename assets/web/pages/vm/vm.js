// The details of a selected VM: heading, actions and tabs.
import { cancelButton, isCancellable } from "../../components/cancel_operation.js";
import { detailHeading } from "../../components/detail_panel.js";
import { h, icon } from "../../components/dom.js";
import { graphs } from "../../components/graphs.js";
import { menu } from "../../components/menu.js";
import { isStale, isWaiting, statusText, vmBadge } from "../../components/status.js";
import { presentMemory } from "../../components/vm_size.js";
import { writeButton } from "../../components/write_buttons.js";
import { watchFailover } from "../../failover_state.js";
import { get } from "../../http.js";
import { t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { handoverNode } from "../../replica_state.js";
import { to } from "../../router.js";
import { loadState, rowsOf, watch, watchStream } from "../../store.js";
import { backupsTab } from "../backup/vm_backups_tab.js";
import { firewallTab } from "../firewall/vm_firewall.js";
import { failoverFingerprint } from "../ha/vm_failover.js";
import { probeOf } from "../ha/vm_guest_probe.js";
import { replicaFingerprint } from "../ha/vm_replicas.js";
import { serialOutput } from "./serial.js";
import { resetUefi } from "./uefi_reset.js";
import * as power from "./vm_actions.js";
import { consoleTab } from "./vm_console.js";
import { createImage, exportsTab } from "./vm_exports.js";
import { addSshKeys, editUserData, rebuildVm, setPassword } from "./vm_guest.js";
import { schedulesTab } from "./vm_schedules.js";
import { changeSettings, cloneVm } from "./vm_settings.js";
import { snapshotsTab } from "./vm_snapshots.js";
import { adoptedNote, disksTab, eventsTab, networkTab, summaryTab } from "./vm_tabs.js";
import { trafficTab } from "./vm_traffic.js";

const TABS = [
  "summary",
  "console",
  "serial",
  "graphs",
  "disks",
  "network",
  "traffic",
  "firewall",
  "snapshots",
  "backups",
  "exports",
  "schedules",
  "history",
];
// Tabs that load their own data: (id, currentVm) -> {element, load(), end()}.
const VIEWS = {
  console: consoleTab,
  serial: serialOutput,
  graphs: (id, currentVm) => graphs(power.path({ id }), "h3", () => currentVm() && presentMemory(currentVm())),
  traffic: trafficTab,
  snapshots: snapshotsTab,
  backups: backupsTab,
  exports: exportsTab,
  schedules: schedulesTab,
  history: eventsTab,
};
const CONSOLE_TABS = ["console", "serial"];
const MANAGED_TABS = ["console", "graphs", "traffic", "firewall", "snapshots", "backups", "exports", "schedules"];
const FULL_WIDTH_TABS = ["console", "firewall"];
// These can change without an event about the VM.
const QUIET_TABLES = ["vm_restart", "snapshot"];
// False until the nodes are loaded, so that in a cluster an open menu does not change when they arrive.
const isOnlyNode = () => rowsOf("nodes").size === 1;
const visibleTabs = () => TABS.filter((tab) => !CONSOLE_TABS.includes(tab) || isAllowed("vm.console"));

/** `visit(id, tab)` opens another tab; `visit()` closes the panel. */
export function vmDetail(id, visit) {
  let vm = rowsOf("vms").get(id) ?? null;
  let details = null;
  let tab = "summary";
  const hasLink = (name) => name !== "exports" || name === tab; // the menu opens it
  let view = null;
  let firewall = null; // kept while other tabs are open, with its unsaved edits
  let loadProblem = null;
  let requestCount = 0;
  const head = h("div", { class: "detail-head" });
  const tabs = h("nav", { class: "tabs", "aria-label": t("sections") });
  const body = h("div", { class: "detail-body" });
  const element = h(
    "article",
    { class: "detail", id: "detail", tabindex: "-1", "aria-label": t("detail") },
    head,
    tabs,
    body,
  );

  async function load() {
    const request = (requestCount += 1);
    if (vm?.ours === false) return draw();
    try {
      const answer = await get(`/v1/vms/${encodeURIComponent(id)}`);
      if (request !== requestCount) return;
      [details, loadProblem] = [answer, null];
    } catch (problem) {
      if (request !== requestCount) return;
      loadProblem = problem;
    }
    draw();
  }

  function draw() {
    vm = rowsOf("vms").get(id) ?? details;
    if (!vm) return drawMissing();
    if (details?.adopted) vm = { ...vm, adopted: true }; // the list does not have it
    if (details?.delete_protection) vm = { ...vm, delete_protection: true };
    if (details?.snapshots) vm = { ...vm, snapshots: details.snapshots };
    const fingerprint = JSON.stringify([
      vm,
      isStale(vm),
      details,
      tab,
      loadProblem?.message,
      loadState("leases").loaded,
      tab === "network" && [rowsOf("networks").size, ...rowsOf("forwards").values()],
      rowsOf("nodes").size,
      replicaFingerprint(id),
      failoverFingerprint(vm),
      probeOf(vm),
      power.migrationOf(vm)?.id,
      power.migrationOf(vm)?.step,
      longWorkOf(vm)?.id,
    ]);
    if (element.dataset.fingerprint === fingerprint) return;
    element.dataset.fingerprint = fingerprint;
    // The heading is built again only when its content changes, so that an open menu stays open.
    const headingFingerprint = JSON.stringify([
      vm.name,
      isStale(vm),
      vm.state,
      vm.pending,
      vm.desired,
      vm.node,
      vm.project,
      vm.customer,
      vm.suspended,
      vm.addresses,
      vm.disk_gb,
      vm.adopted,
      vm.delete_protection,
      vm.snapshots > 0,
      isOnlyNode(),
      handoverNode(vm),
      power.migrationOf(vm)?.id,
      longWorkOf(vm)?.id,
    ]);
    if (head.dataset.fingerprint !== headingFingerprint) head.replaceChildren(...heading(vm, visit));
    head.dataset.fingerprint = headingFingerprint;
    tabs.replaceChildren(
      ...visibleTabs().filter(hasLink).map((tabName) =>
        h(
          "a",
          {
            class: "tab",
            href: to("machines", id, tabName),
            onclick: (event) => switchTab(event, tabName),
            "aria-current": tabName === tab ? "page" : null,
          },
          t(`tab.${tabName}`),
        ),
      ),
    );
    // In a narrow window not all tabs fit.
    tabs.scrollLeft = tabs.querySelector("[aria-current]").offsetLeft - tabs.clientWidth / 2;
    const drawTab = { summary: summaryTab, disks: disksTab, network: networkTab }[tab];
    if (drawTab) body.replaceChildren(...drawTab(vm, details).filter(Boolean));
    else if (MANAGED_TABS.includes(tab) && vm.ours === false)
      body.replaceChildren(h("p", { class: "muted" }, t("verdict.foreign", { node: vm.node })));
    else if (["snapshots", "backups", "exports"].includes(tab) && vm.adopted) body.replaceChildren(adoptedNote());
    // Before the VM was loaded, the body had other content.
    else if (view && view.element.parentNode !== body) body.replaceChildren(view.element);
    dispatchEvent(new Event("crumbs"));
  }

  /** Open another tab without losing the filter of the list. */
  function switchTab(event, tabName) {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    visit(id, tabName);
  }

  const missingText = () => t(loadProblem ? "vm.gone" : "loading");

  function drawMissing() {
    head.replaceChildren(...detailHeading(visit, t("place.machines"), h("span", {}, missingText())));
    dispatchEvent(new Event("crumbs"));
    tabs.replaceChildren();
    body.replaceChildren(h("p", { class: "secondary" }, loadProblem?.message ?? ""));
  }

  function show(name) {
    if (name === "console" && tab === name) return; // another query in the address must not end the connection
    tab = visibleTabs().includes(name) ? name : "summary";
    view?.end?.();
    view = VIEWS[tab]?.(id, () => vm) ?? null;
    if (tab === "firewall") {
      firewall ??= firewallTab(id);
      firewall.load();
      view = { element: firewall.element };
    }
    element.classList.toggle("full-width", FULL_WIDTH_TABS.includes(tab));
    element.dataset.fingerprint = "";
    if (view) body.replaceChildren(view.element);
    draw();
  }

  const stops = [
    watch("vms", (changed) => (changed.has(id) ? load() : draw())),
    watch("nodes", draw),
    watch("leases", draw),
    watch("networks", draw),
    watch("forwards", draw),
    watch("replicas", draw),
    watch("probes", draw),
    watch("operations", draw),
    watchFailover(draw), // also the cluster and the connection
    watchStream((type, data) => {
      if (type === "change" && data.events.some((event) => event.subject_id === id)) {
        view?.load?.();
        load();
      } else if (type === "change" && data.tables.some((table) => QUIET_TABLES.includes(table))) load();
    }),
  ];
  load();
  return {
    element,
    name: () => vm?.name ?? missingText(),
    show,
    end() {
      stops.forEach((stop) => stop());
      view?.end?.();
      firewall?.end();
    },
  };
}

function heading(vm, visit) {
  const [back, title] = detailHeading(visit, t("place.machines"), [h("span", { class: "clip" }, vm.name), vmBadge(vm)]);
  return [
    back,
    title,
    h(
      "p",
      { class: "description" },
      [
        vm.ours === false ? statusText("foreign") : vm.project,
        vm.customer && t("vm.of-customer", { name: vm.customer }),
        vm.node && t("on-node", { node: vm.node }),
        vm.suspended && t("vm.is-suspended"),
      ]
        .filter(Boolean)
        .join(" · "),
    ),
    h("div", { class: "btns" }, actionButtons(vm, visit)),
  ];
}

function actionButton(text, tooltip, run, { primary = "", permission = "vm.power", disabled = false } = {}) {
  return writeButton(
    h(
      "button",
      { type: "button", class: `btn compact ${primary}`, title: tooltip, onclick: run, disabled },
      primary && icon("start"),
      text,
    ),
    permission,
  );
}

// The subject of a task is "VMID/task-INDEX".
const longWorkOf = (vm) =>
  [...rowsOf("operations").values()].find(
    (operation) => isCancellable(operation) && operation.subject_id.split("/")[0] === vm.id,
  );

function actionButtons(vm, visit) {
  if (vm.ours === false)
    return [
      actionButton(t("adopt"), t("adopt.say", { name: vm.name }), () => power.adopt(vm), { permission: "vm.create" }),
    ];
  const isOn = ["running", "paused", "stopping"].includes(vm.state);
  const menuButton = writeButton(
    h(
      "button",
      {
        type: "button",
        class: "btn square compact",
        "aria-label": t("more.for", { name: vm.name }),
        title: t("more.for", { name: vm.name }),
      },
      icon("more"),
    ),
  );
  if (power.migrationOf(vm))
    return [
      actionButton(t("migrate-cancel"), t("migrate-cancel.say", { name: vm.name }), () => power.cancelMigration(vm), {
        permission: "vm.migrate",
      }),
      actionButton(t("off"), t("off.say", { name: vm.name }), () => power.powerOff(vm)),
    ];
  const buttons =
    isWaiting(vm) && ["shutdown", "power-off", "reboot", "reset", "destroy"].includes(vm.pending.request)
      ? [
          actionButton(t("withdraw"), t(isOn ? "withdraw.say" : "withdraw.off", { name: vm.name }), () =>
            power.cancelPendingAction(vm),
          ),
        ]
      : isOn
        ? [
            actionButton(t("stop"), t("stop.say", { name: vm.name }), () => power.shutDown(vm)),
            actionButton(t("reboot"), t("reboot.say", { name: vm.name }), () => power.reboot(vm)),
          ]
        : [
            actionButton(t("start"), t("start.say", { name: vm.name }), () => power.start(vm), {
              primary: "primary",
              disabled: !power.canStart(vm),
            }),
          ];
  const items = menuItems(vm, isOn, visit);
  const longWork = longWorkOf(vm);
  return [
    ...(longWork ? [cancelButton(longWork)] : []),
    ...buttons,
    actionButton(t("vm-set"), t("vm-set.title", { name: vm.name }), () => changeSettings(vm), {
      permission: "vm.change",
    }),
    ...(items.length ? menu(menuButton, t("more.for", { name: vm.name }), items) : []),
  ];
}

function changeSuspension(vm) {
  lazyModule("pages/customers/suspension_dialogs.js")
    .load()
    .then((dialogs) => dialogs.openVmSuspension(vm), showFailure);
}

/** What the state of the VM and the user's role allow, in groups. */
function menuItems(vm, isOn, visit) {
  const item = (key, iconName, permission, run, danger = false) =>
    isAllowed(permission) && { text: t(key), icon: iconName, action: () => run(vm), danger };
  const isRunning = vm.state === "running";
  const canMove = isRunning || vm.state === "stopped" || handoverNode(vm);
  const hasPower = isOn || vm.desired === "on";
  const groups = [
    [
      canMove && !isOnlyNode() && !vm.adopted && item("migrate", "right", "vm.migrate", power.migrate),
      !vm.adopted && item("clone", "copy", "vm.create", cloneVm),
      !vm.adopted && item("vm-image", "images", "image.create", createImage),
      !vm.adopted && item("tab.exports", "down", "vm.export", () => visit(vm.id, "exports")),
    ],
    [
      hasPower && item("off", "power", "vm.power", power.powerOff),
      hasPower && item("reset", "reboot", "vm.power", power.reset),
      item(vm.suspended ? "unsuspend" : "suspend", "key", "vm.suspend", changeSuspension),
    ],
    [
      isRunning && item("ssh-key", "key", "vm.access", addSshKeys),
      isRunning && item("guest-password", "key", "vm.access", setPassword),
      item("user-data", "console", "vm.secrets", editUserData),
    ],
    [
      vm.firmware === "uefi" && !hasPower && item("uefi-reset", "reboot", "uefi.reset", resetUefi),
      !vm.adopted && item("rebuild", "images", "vm.rebuild", rebuildVm, true),
      !vm.delete_protection && item("destroy", "x", "vm.delete", () => power.deleteVm(vm, visit), true),
    ],
  ];
  return groups
    .map((group) => group.filter(Boolean))
    .filter((group) => group.length)
    .flatMap((group, n) => (n ? [null, ...group] : group));
}
