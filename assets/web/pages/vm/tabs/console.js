// The tab Console of a VM. It shows either the console or the serial log, since each needs the whole page.
import { h } from "../../../components/dom.js";
import { t } from "../../../i18n.js";
import { serialOutput } from "../serial.js";
import { consoleView } from "../vm_console.js";
import { tabAddress } from "../vm_navigation.js";

const VIEWS = { console: consoleView, serial: serialOutput };

/** Returns {element, show(section), update(vm, details), end()}. */
export function consoleTab(id) {
  let [shown, view, latest] = ["", null, null];
  const link = (name) => h("a", { class: "tab", href: tabAddress(id, name) }, t(`consoles.${name}`));
  const links = new Map(Object.keys(VIEWS).map((name) => [name, link(name)]));
  const choice = h("nav", { class: "vm-views", "aria-label": t("tab.console") }, [...links.values()]);
  const body = h("div", { class: "vm-view" });

  function update(vm, details) {
    latest = [vm, details];
    // The serial log of an unmanaged VM can be read, but its console cannot be opened.
    const isRefused = shown === "console" && vm.ours === false;
    const content = isRefused ? h("p", { class: "muted" }, t("verdict.foreign", { node: vm.node })) : view.element;
    // A console ends if its frame is put into the page again.
    if (content.parentNode !== body) body.replaceChildren(content);
    if (!isRefused) view.update?.(vm, details);
  }

  function show(section) {
    const next = section === "serial" ? section : "console";
    if (next === shown) return;
    view?.end?.();
    [shown, view] = [next, VIEWS[next](id)];
    for (const [name, each] of links) each.ariaCurrent = name === shown ? "true" : null;
    if (latest) update(...latest);
  }

  return { element: h("div", { class: "vm-console-tab" }, choice, body), show, update, end: () => view?.end?.() };
}
