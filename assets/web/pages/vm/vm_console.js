// The tab Console of a VM: a frame with console.html.
import { h } from "../../components/dom.js";
import { t } from "../../i18n.js";
import { rowsOf, watch } from "../../store.js";

/** Returns {element, end()}. A console that has ended connects again when the VM starts. */
export function consoleTab(id) {
  const frame = h("iframe", { class: "console-frame", title: t("tab.console"), allow: "fullscreen" });
  let state = "";
  function update() {
    const vm = rowsOf("vms").get(id);
    if (!vm) return;
    if (!state) frame.src = `console.html?${new URLSearchParams({ vm: id, name: vm.name })}`;
    else if (vm.state === "running" && state !== "running") frame.contentWindow?.dispatchEvent(new Event("vm-started"));
    state = vm.state;
  }
  update();
  return { element: frame, end: watch("vms", update) };
}
