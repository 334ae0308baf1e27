// The tab with the console of a VM: a frame with console.html.
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/parts.js";
import { t } from "../../i18n.js";

/** The console opens when the VM is on. One that has ended connects again when the VM starts. */
export function consoleTab() {
  const frame = h("iframe", { class: "console-frame", title: t("tab.console"), allow: "fullscreen" });
  const element = h("div", {}, emptyState("console", t("console.off"), t("console.off.say")));
  let state = "";
  function update(vm) {
    if (!frame.isConnected && ["running", "stopping", "paused"].includes(vm.state)) {
      frame.src = `console.html?${new URLSearchParams({ vm: vm.id, name: vm.name })}`;
      element.replaceChildren(frame);
    } else if (vm.state === "running" && state !== "running") frame.contentWindow.dispatchEvent(new Event("vm-started"));
    state = vm.state;
  }
  return { element, update };
}
