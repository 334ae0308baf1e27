// The page of a VM: its state and power, notes about what needs attention, and its tabs.
import { brandName, supportLine } from "../../brand.js";
import { h, icon } from "../../components/dom.js";
import { button, detailLine, emptyState, isChanging, linkButton, tabs, vmBadge } from "../../components/parts.js";
import { statusNote } from "../../components/status_note.js";
import { currentUser, get, vmPath } from "../../http.js";
import { t } from "../../i18n.js";
import { loadError, loading, poll, redrawing } from "../../live.js";
import { operationNote } from "../../operations.js";
import { mayChange } from "../../permissions.js";
import { to } from "../../router.js";
import { activity } from "../activity.js";
import { availabilityTab } from "../availability.js";
import { consoleTab } from "./console.js";
import { firewallTab } from "./firewall.js";
import { graphsTab } from "./graphs.js";
import { endRescueDialog, manageTab } from "./manage.js";
import { networkTab } from "./network.js";
import { overviewTab } from "./overview.js";
import { powerButtons } from "./power.js";
import { backupsTab, snapshotsTab } from "./restore_points.js";

// Each makes a tab for the ID of a VM: {load(), draw(data, vm), isBusy(data)}, which is drawn again when its data
// changes; or {element, update(vm)}, which stays in the page. All of them but `draw` or `element` are optional.
const TABS = {
  overview: overviewTab,
  console: consoleTab,
  graphs: graphsTab,
  network: networkTab,
  firewall: firewallTab,
  snapshots: snapshotsTab,
  backups: backupsTab,
  manage: manageTab,
  availability: availabilityTab,
  activity,
};
const CHANGING_TABS = ["console", "manage"];
// The VM that was shown last. Its next tab opens with it, so that the head of the page does not flicker.
let lastVm = null;
addEventListener("signed-out", () => (lastVm = null));

function notes(vm) {
  const why = vm.suspension_reason && h("p", {}, t("suspended.why", { reason: vm.suspension_reason }));
  const endRescue = mayChange(vm) && !vm.operation && button(t("rescue.end"), () => endRescueDialog(vm), "compact");
  return [
    vm.suspended && !currentUser().suspended && statusNote("attn", t("suspended.vm"), t("suspended.vm.say"), why, supportLine()),
    vm.operation && operationNote(vm.operation),
    vm.state === "failed" && statusNote("fault", t("vm.failed"), t("vm.failed.say"), supportLine()),
    vm.state === "unknown" && statusNote("unknown", t("vm.unknown"), t("vm.unknown.say")),
    vm.iso && statusNote("attn", t("rescue.on", vm), t("rescue.on.say"), endRescue),
    vm.restart_needed && !vm.operation && statusNote("attn", t("vm.reboot-needed"), t("vm.reboot-needed.say")),
  ];
}

function head(vm, tabName) {
  const address = (name) => (name === "overview" ? to("vms", vm.id) : to("vms", vm.id, name));
  const names = Object.keys(TABS).filter((name) => mayChange(vm) || !CHANGING_TABS.includes(name));
  document.title = [vm.name, t(`tab.${tabName}`), brandName()].join(" · ");
  return [
    h(
      "div",
      { class: "page-head" },
      h("div", { class: "vm-name" }, h("h1", {}, vm.name), vmBadge(vm), detailLine([vm.addresses[0], vm.plan, vm.image])),
      h("div", { class: "btns" }, powerButtons(vm)),
    ),
    tabs(t("vm.parts"), names.map((name) => [address(name), t(`tab.${name}`)]), address(tabName)),
  ];
}

/** `id`: the ID or the name of the VM. */
export function vmPage(id, wantedTab) {
  const tabName = Object.hasOwn(TABS, wantedTab) ? wantedTab : "overview";
  const tab = TABS[tabName](id);
  const error = loadError();
  const [top, noteBox] = [h("div"), h("div", { class: "notes" })];
  const body = h("div", { class: "cards" }, loading());
  const announcer = h("p", { class: "screen-reader-only", role: "status" });
  const back = h("a", { class: "back", href: to("vms") }, icon("left"), t("vms.all"));
  const page = h("div", { class: "vm-page" }, back, top, error.element, noteBox, body, announcer);
  const showHead = redrawing(top, (vm) => head(vm, tabName));
  const showNotes = redrawing(noteBox, notes);
  const showTab = redrawing(body, ({ data, vm }) => tab.draw(data, vm));
  let shownState = "";

  // Progress changes all the time, and only the notes show it.
  const withoutProgress = (vm) => ({ ...vm, operation: vm.operation && { kind: vm.operation.kind } });

  function show([vm, data]) {
    lastVm = vm;
    error.clear();
    showHead(withoutProgress(vm));
    showNotes(vm);
    if (shownState && shownState !== vm.state) announcer.textContent = `${vm.name}: ${vmBadge(vm).textContent}`;
    shownState = vm.state;
    if (CHANGING_TABS.includes(tabName) && !mayChange(vm)) return body.replaceChildren(emptyState("info", t("vm.read-only"), t("vm.read-only.say")));
    if (!tab.element) return showTab({ data, vm: withoutProgress(vm) });
    if (!tab.element.isConnected) body.replaceChildren(tab.element);
    tab.update?.(vm);
  }

  function fail(problem) {
    if (problem.code === "vm-missing") {
      const missing = emptyState("machines", t("vm.missing"), t("vm.missing.say"), linkButton(t("vms.all"), to("vms")));
      return page.replaceWith(h("h1", {}, t("not-found")), missing);
    }
    if (!shownState) body.replaceChildren();
    error.show(problem, Boolean(shownState));
  }

  if (lastVm?.id === id) {
    showHead(withoutProgress(lastVm));
    showNotes(lastVm);
  }
  const load = () => Promise.all([get(vmPath(id)), tab.load?.()]);
  poll(page, { load, show, fail, isBusy: ([vm, data]) => isChanging(vm) || tab.isBusy?.(data) });
  return page;
}
