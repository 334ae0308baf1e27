// The vCPUs and the memory that a guest has now, and those that it gets with its next reboot.
import { mebibytes, number, t } from "../i18n.js";
import { h } from "./dom.js";

export const presentVcpu = (vm) => vm.running_vcpu ?? vm.vcpu;
export const presentMemory = (vm) => vm.running_memory_mb ?? vm.memory_mb;

/** "128 MiB → 160 MiB" while a change waits for a reboot. Screen readers and the tooltip have it in words. */
function presentAndLater(present, later) {
  if (present === later) return present;
  const words = t("restart.later", { later });
  return h(
    "span",
    { title: `${present}, ${words}` },
    present,
    h("span", { class: "muted", "aria-hidden": "true" }, ` → ${later}`),
    h("span", { class: "screen-reader-only" }, `, ${words}`),
  );
}

/** `unit` follows the last number. */
export function vcpuCell(vm, unit = "") {
  const [present, later] = [number(presentVcpu(vm)), number(vm.vcpu)];
  return present === later ? present + unit : presentAndLater(present, later + unit);
}
export const memoryCell = (vm) => presentAndLater(mebibytes(presentMemory(vm)), mebibytes(vm.memory_mb));
