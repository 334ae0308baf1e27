// Pausing, resuming and hibernating a VM, and the question before its saved memory is discarded.
import { h } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { get, send } from "../../http.js";
import { t } from "../../i18n.js";
import { reloadSoon } from "../../store.js";
import { confirmAction, path, runAction, sendAction } from "./vm_actions.js";

const DISCARD = { discard_memory: true };

const pause = (vm) => confirmAction(vm, "vm-pause", () => sendAction(vm, "pause", {}, "said.vm-pause"), { verb: "pause" });

const hibernate = (vm) =>
  confirmAction(vm, "hibernate", () => sendAction(vm, "hibernate", {}, "said.hibernate"), { verb: "hibernate" });

const discardMemory = (vm) =>
  confirmAction(vm, "discard-memory", () => sendAction(vm, "hibernate", DISCARD, "said.discard-memory"), {
    verb: "hibernate",
    flags: () => " --discard-memory",
    requestBody: () => DISCARD,
  });

/** Let a paused VM continue, without confirmation. */
export const resume = (vm) => runAction(vm, "resume", {}, "said.vm-resume");

/** Whether a VM is paused because a user has asked for that. */
export const isResting = (vm) => vm.state === "paused" && vm.state_reason === "user" && vm.desired === "on";

/** The menu items that suit the state of a VM. `item(key, icon, permission, run, danger)` makes one. */
export const pauseItems = (vm, item) => [
  vm.state === "running" && item("vm-pause", "pause", "vm.power", pause),
  (vm.state === "running" || isResting(vm)) && !vm.adopted && item("hibernate", "hibernate", "vm.power", hibernate),
  vm.state === "hibernated" && item("discard-memory", "x", "vm.power", discardMemory, true),
];

/** Ask whether to discard the memory of the VM at `vmPath`, which prevents a change. Resolves with whether it is gone. */
export async function offerDiscard(vmPath) {
  const vm = await get(vmPath).catch(() => null);
  if (vm?.state !== "hibernated") return false;
  return new Promise((resolve) => {
    let isDiscarded = false;
    const { box } = confirm({
      title: t("discard-memory.title", vm),
      body: [h("p", {}, t("discard-memory.needed", vm)), h("p", {}, t("discard-memory.say", vm))],
      button: t("discard-memory.continue"),
      danger: true,
      async action() {
        await send("POST", path(vm, "hibernate"), DISCARD);
        isDiscarded = true;
        reloadSoon("vms");
      },
    });
    box.addEventListener("close", () => resolve(isDiscarded));
  });
}
