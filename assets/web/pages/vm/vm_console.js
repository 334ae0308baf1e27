// The console of a VM: its CD drive, and a frame with console.html.
import { h, shape } from "../../components/dom.js";
import { t } from "../../i18n.js";
import { driveBar } from "./vm_iso.js";

/** Returns {element, update(vm, details)}. A console that has ended connects again when the VM starts. */
export function consoleView(id) {
  const frame = h("iframe", { class: "console-frame", title: t("tab.console"), allow: "fullscreen" });
  // It covers the frame, which is empty until its scripts have arrived.
  const waiting = h("p", { class: "console-waiting", role: "status" }, shape("work"), t("console.connecting"));
  const drive = driveBar();
  let state = "";
  frame.addEventListener("console-drawn", () => waiting.remove());
  return {
    element: h("div", { class: "vm-console" }, drive.element, h("div", { class: "console-box" }, frame, waiting)),
    update(vm, details) {
      if (!state) frame.src = `console.html?${new URLSearchParams({ vm: id, name: vm.name })}`;
      else if (vm.state === "running" && state !== "running")
        frame.contentWindow?.dispatchEvent(new Event("vm-started"));
      state = vm.state;
      drive.update(vm, details);
    },
  };
}
