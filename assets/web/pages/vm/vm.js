// The page of a VM: a heading with its actions, one row of tabs, and the open tab.
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { modulePlaceholder } from "../../components/module_placeholder.js";
import { isStale } from "../../components/status.js";
import { watchFailover } from "../../failover_state.js";
import { get } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { isAllowed, showProject } from "../../permissions.js";
import { go } from "../../router.js";
import { loadState, rowsOf, watch, watchStream } from "../../store.js";
import { failoverFingerprint } from "../ha/vm_failover.js";
import { probeOf } from "../ha/vm_guest_probe.js";
import { replicaFingerprint } from "../ha/vm_replicas.js";
import { migrationOf, path } from "./vm_actions.js";
import { adoptedNote } from "./vm_dialog.js";
import { backLink, heading, headingFingerprint } from "./vm_heading.js";
import { backToList, listAddress, rememberVm, tabAddress } from "./vm_navigation.js";
import { summaryTab } from "./vm_summary.js";
import { withDefaultProtection } from "./vm_protect.js";

await loadTexts("vm");

/** A tab whose module is loaded when it is first opened. It is the export `name` of `file`. */
function lazyTab(file, name) {
  const module = lazyModule(`pages/${file}`);
  return (...values) => {
    if (module.exports) return module.exports[name](...values);
    let tab = null;
    const missed = new Map(); // the last arguments of each method that was called meanwhile
    const placeholder = modulePlaceholder(module, "", () => {
      tab = module.exports[name](...values);
      placeholder.element.replaceWith(tab.element);
      for (const [method, given] of missed) tab[method]?.(...given);
    });
    const pass = (method) => (...given) => (tab ? tab[method]?.(...given) : missed.set(method, given));
    return {
      get element() {
        return (tab ?? placeholder).element;
      },
      show: pass("show"),
      update: pass("update"),
      load: pass("load"),
      end: () => (tab ?? placeholder).end?.(),
    };
  };
}

// In the order of the row. Each is (id, currentVm) -> {element}, and may have {show(section), update(vm, details),
// load(), end()}.
const TABS = {
  summary: summaryTab,
  console: lazyTab("vm/tabs/console.js", "consoleTab"),
  graphs: lazyTab("vm/tabs/graphs.js", "graphsTab"),
  hardware: lazyTab("vm/tabs/hardware.js", "hardwareTab"),
  firewall: lazyTab("firewall/vm_firewall.js", "firewallTab"),
  backups: lazyTab("vm/tabs/backups.js", "backupsTab"),
  protection: lazyTab("vm/tabs/protection.js", "protectionTab"),
  events: lazyTab("vm/tabs/events.js", "eventsTab"),
};
const MANAGED_TABS = ["graphs", "hardware", "firewall", "backups", "protection"];
const WATCHED_LISTS = ["nodes", "leases", "networks", "forwards", "replicas", "pools", "probes", "operations"];
// These can change without an event about the VM.
const QUIET_TABLES = ["vm_restart", "snapshot", "protection_wish", "ha_vm", "ha_policy", "replica_set", "node_away", "vm_default"];

/** The row of tabs. Its links are made once, so that they keep their place and the focus. Returns {element, mark}. */
function tabRow(id) {
  const names = Object.keys(TABS).filter((name) => name !== "console" || isAllowed("vm.console"));
  const links = new Map(names.map((name) => [name, h("a", { class: "tab" }, t(`tab.${name}`))]));
  const element = h("nav", { class: "tabs", "aria-label": t("sections") }, [...links.values()]);
  // The user may have consoles in another project only.
  const has = (name) => links.has(name) && (name !== "console" || isAllowed("vm.console"));
  function mark(current) {
    for (const [name, link] of links) {
      link.hidden = !has(name);
      link.href = tabAddress(id, name);
      link.ariaCurrent = name === current ? "page" : null;
    }
    // In a narrow window not all tabs fit. The row scrolls only as far as it has to, once it is in the page.
    queueMicrotask(() => links.get(current).scrollIntoView({ block: "nearest", inline: "nearest" }));
  }
  return { element, mark, has };
}

/** Before another tab opens in a scrolled page: let it begin at its top, and be high enough that the row stays. */
function keepTabsInPlace(page, body) {
  const scrolled = Math.min(page.scrollTop, body.offsetTop - page.querySelector(".tabs").offsetHeight);
  body.style.setProperty("min-height", scrolled > 0 ? `${page.clientHeight + scrolled - body.offsetTop}px` : "0");
  page.scrollTop = scrolled;
}

/** The VM as the list has it, which is kept current, with what only its details have. */
function currentVm(id, details) {
  const row = rowsOf("vms").get(id) ?? details;
  if (!row || !details) return row;
  return {
    ...row,
    adopted: details.adopted,
    delete_protection: details.delete_protection,
    snapshots: details.snapshots,
  };
}

/** All that a tab may show besides the VM and its details. */
const surroundings = (vm, tab) => [
  isStale(vm),
  loadState("leases").loaded,
  loadState("protections").loaded,
  tab === "hardware" && [...rowsOf("networks").values(), ...rowsOf("forwards").values()],
  rowsOf("nodes").size,
  replicaFingerprint(vm.id),
  [...rowsOf("pools").values()].map((pool) => pool.shared && [pool.reached_by, pool.problem, pool.health, pool.waiting_vms]),
  failoverFingerprint(vm),
  probeOf(vm),
  migrationOf(vm)?.id,
  migrationOf(vm)?.step,
];

/** What stands in for a tab that this VM does not have, or null. */
function tabRefusal(vm, tab) {
  if (MANAGED_TABS.includes(tab) && vm.ours === false)
    return h("p", { class: "muted" }, t("verdict.foreign", { node: vm.node }));
  return tab === "backups" && vm.adopted ? adoptedNote() : null;
}

/** Call `show(details, problem)` now and after each change of the VM. Returns {load(), end()}. */
function followDetails(id, show) {
  let [details, lastRequest] = [null, 0];
  async function load() {
    const request = (lastRequest += 1);
    if (rowsOf("vms").get(id)?.ours === false) return show(null, null);
    const answer = await get(path({ id })).then(withDefaultProtection).catch((problem) => problem);
    if (request !== lastRequest) return;
    const problem = answer instanceof Error ? answer : null;
    // Without a connection the last details stay, but not those of a deleted VM.
    details = problem ? (problem.status === 404 ? null : details) : answer;
    show(details, problem);
  }
  return { load, end: () => (lastRequest += 1) };
}

/** The page; `rest` is the address after `machines`: the ID, the tab, and a section of the tab. */
export function vmPage([id, firstTab, firstSection]) {
  let [vm, details, problem] = [currentVm(id, null), null, null];
  let [tab, section, view, drawn] = ["", "", null, ""];
  let firewall = null; // kept while other tabs are open, with its unsaved edits
  const head = h("div", { class: "detail-head" });
  showProject(vm?.project);
  const tabs = tabRow(id);
  const tabTitle = h("h2", { class: "screen-reader-only" });
  const body = h("div", { class: "detail-body" });
  const attributes = { class: "detail vm-page", id: "detail", tabindex: "-1", "aria-label": t("detail") };
  const element = h("article", attributes, head, tabs.element, tabTitle, body);
  const name = () => vm?.name ?? t(problem?.status === 404 ? "vm.gone" : problem ? "detail" : "loading");

  function draw() {
    vm = currentVm(id, details);
    showProject(vm?.project);
    if (!tabs.has(tab)) return show("summary");
    const wasHidden = tabs.element.hidden;
    tabs.element.hidden = tabTitle.hidden = !vm;
    if (vm && wasHidden) tabs.mark(tab);
    const fingerprint = vm ? headingFingerprint(vm) : name();
    if (head.dataset.fingerprint !== fingerprint) {
      replaceKeepingFocus(head, vm ? heading(vm) : [backLink(), h("h1", {}, name())]);
      head.dataset.fingerprint = fingerprint;
      dispatchEvent(new Event("crumbs"));
    }
    drawBody();
  }

  function drawBody() {
    const fingerprint = JSON.stringify(vm ? [vm, details, tab, surroundings(vm, tab)] : [problem?.message]);
    if (drawn === fingerprint) return;
    drawn = fingerprint;
    if (!vm) return body.replaceChildren(h("p", { class: "secondary" }, problem?.message ?? ""));
    tabTitle.textContent = `${vm.name}: ${t(`tab.${tab}`)}`;
    view ??= openTab();
    const content = tabRefusal(vm, tab) ?? view.element;
    // A console ends if its frame is put into the page again.
    if (content.parentNode !== body) body.replaceChildren(content);
    if (content === view.element) view.update?.(vm, details);
  }

  function openTab() {
    if (tab === "firewall") (firewall ??= TABS.firewall(id)).load();
    const opened = tab === "firewall" ? firewall : TABS[tab](id, () => vm);
    opened.show?.(section);
    return opened;
  }

  function show(wanted, wantedSection = "") {
    const next = tabs.has(wanted) ? wanted : "summary";
    tabs.mark(next);
    if (next !== tab) {
      keepTabsInPlace(element, body);
      if (view !== firewall) view?.end?.();
      [tab, view] = [next, null];
    }
    section = wantedSection;
    view?.show?.(section);
    draw();
  }

  const follower = followDetails(id, (...answer) => {
    [details, problem] = answer;
    // The address may have the name of the VM, but all lists have its ID.
    if (details && details.id !== id) go(tabAddress(details.id, section || tab), { replace: true });
    else draw();
  });
  function handleChange(type, data) {
    if (type !== "change") return;
    const isAboutVm = data.events.some((event) => event.subject_id === id);
    if (isAboutVm && view !== firewall) view?.load?.();
    if (isAboutVm || data.tables.some((table) => QUIET_TABLES.includes(table))) follower.load();
  }
  const stops = [
    watch("vms", (changed) => (changed.has(id) ? follower.load() : draw())),
    ...WATCHED_LISTS.map((kind) => watch(kind, draw)),
    watchFailover(draw), // also the cluster and the connection
    watchStream(handleChange),
    follower.end,
    () => rememberVm(id),
    () => new Set([view, firewall]).forEach((open) => open?.end?.()),
  ];
  show(firstTab, firstSection);
  follower.load();
  queueMicrotask(() => element.focus({ preventScroll: true }));
  return {
    element,
    crumbs: () => [
      [t("place.machines"), listAddress()],
      [name(), ""],
    ],
    stay(pageName, [otherId, nextTab, nextSection]) {
      if (pageName !== "machines" || otherId !== id) return false;
      show(nextTab, nextSection);
      return true;
    },
    close: backToList,
    end: () => stops.forEach((stop) => stop()),
  };
}
