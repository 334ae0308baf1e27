// The top of the page of a VM: the way back, its name and state, and its actions.
import { cancelButton, isCancellable } from "../../components/cancel_operation.js";
import { h, icon } from "../../components/dom.js";
import { menu } from "../../components/menu.js";
import { isStale, isWaiting, statusText, vmBadge } from "../../components/status.js";
import { writeButton } from "../../components/write_buttons.js";
import { t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { isAllowed, isAllowedEverywhere, seesCluster } from "../../permissions.js";
import { handoverNode } from "../../replica_state.js";
import { go, to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { canRecover, recoverVm } from "../incident/recovery.js";
import { resetUefi } from "./uefi_reset.js";
import * as power from "./vm_actions.js";
import { showFailure } from "./vm_dialog.js";
import { createImage } from "./vm_exports.js";
import { addSshKeys, editUserData, rebuildVm, setPassword } from "./vm_guest.js";
import { backToList, listAddress, tabAddress } from "./vm_navigation.js";
import { isResting, pauseItems, resume } from "./vm_pause.js";

// These dialogs are not part of the first view.
const settings = lazyModule("pages/vm/vm_settings.js");
const orders = lazyModule("pages/usage/order.js");
const runCommand = (vm) => lazyModule("pages/vm/guest_command.js").load().then((module) => module.runCommand(vm), showFailure);
const changeSettings = (vm) => settings.load().then((module) => module.changeSettings(vm), showFailure);
const cloneVm = (vm) => settings.load().then((module) => module.cloneVm(vm), showFailure);
const changeOrder = (vm) => orders.load().then((module) => module.changeOrder(vm), showFailure);

// False until the nodes are loaded, so that in a cluster an open menu does not change when they arrive.
const isOnlyNode = () => rowsOf("nodes").size === 1;

/** All that the heading shows. It is built again only when this changes, so that an open menu stays open. */
export const headingFingerprint = (vm) =>
  JSON.stringify([
    vm.name,
    isStale(vm),
    canRecover(vm),
    vm.state,
    isResting(vm),
    vm.pending,
    vm.start_wait,
    vm.waits_for_storage,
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
    listAddress(),
  ]);

/** The link to the list of VMs, with the filter that it had. */
export const backLink = () =>
  h("a", { class: "btn quiet compact vm-back", href: listAddress() }, icon("left"), t("place.machines"));

const nodeText = (node) =>
  seesCluster() ? h("a", { class: "link", href: to("nodes", node) }, t("on-node", { node })) : t("on-node", { node });

/** The elements of the heading. */
export function heading(vm) {
  const parts = [
    vm.ours === false ? statusText("foreign") : vm.project && t("vm.in-project", { name: vm.project }),
    vm.customer && t("vm.of-customer", { name: vm.customer }),
    vm.node && nodeText(vm.node),
    vm.suspended && vm.state !== "stopped" && t("vm.is-suspended"),
  ].filter(Boolean);
  return [
    backLink(),
    h("h1", {}, h("span", {}, vm.name), vmBadge(vm)),
    h(
      "p",
      { class: "description" },
      parts.map((part, n) => [n > 0 && " · ", part]),
    ),
    h("div", { class: "btns" }, actionButtons(vm)),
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

function actionButtons(vm) {
  if (vm.ours === false)
    return [
      isAllowedEverywhere("vm.create") &&
        actionButton(t("adopt"), t("adopt.say", { name: vm.name }), () => power.adopt(vm), { permission: "vm.create" }),
    ];
  const isOn = ["running", "paused", "stopping", "frozen"].includes(vm.state);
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
            isResting(vm) && actionButton(t("vm-resume"), "", () => resume(vm), { primary: "primary" }),
            actionButton(t("stop"), t("stop.say", { name: vm.name }), () => power.shutDown(vm)),
            !isResting(vm) && actionButton(t("reboot"), t("reboot.say", { name: vm.name }), () => power.reboot(vm)),
          ]
        : [
            actionButton(t("start"), t("start.say", { name: vm.name }), () => power.start(vm), {
              primary: "primary",
              disabled: !power.canStart(vm),
            }),
          ];
  const items = menuItems(vm, isOn);
  const longWork = longWorkOf(vm);
  return [
    ...(canRecover(vm) ? [actionButton(t("recover"), "", () => recoverVm(vm))] : []),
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
function menuItems(vm, isOn) {
  const item = (key, iconName, permission, run, danger = false) =>
    isAllowed(permission) && { text: t(key), icon: iconName, action: () => run(vm), danger };
  const isRunning = vm.state === "running";
  const canMove = isRunning || isResting(vm) || ["stopped", "hibernated"].includes(vm.state) || handoverNode(vm);
  const hasPower = isOn || vm.desired === "on";
  const groups = [
    [
      canMove && !isOnlyNode() && !vm.adopted && item("migrate", "right", "vm.migrate", power.migrate),
      !vm.adopted && item("clone", "copy", "vm.create", cloneVm),
      vm.customer && !vm.adopted && isAllowedEverywhere("vm.change") && item("order", "settings", "vm.change", changeOrder),
      !vm.adopted && item("vm-image", "images", "image.create", createImage),
      !vm.adopted && item("tab.exports", "down", "vm.export", () => go(tabAddress(vm.id, "exports"))),
    ],
    [
      ...pauseItems(vm, item),
      hasPower && item("off", "power", "vm.power", power.powerOff),
      hasPower && item("reset", "reboot", "vm.power", power.reset),
      (vm.customer || vm.suspended) && item(vm.suspended ? "unsuspend" : "suspend", "key", "vm.suspend", changeSuspension),
    ],
    [
      isRunning && item("ssh-key", "key", "vm.access", addSshKeys),
      isRunning && item("guest-password", "key", "vm.access", setPassword),
      isRunning && !vm.customer && item("guest-command", "console", "vm.access", runCommand),
      item("user-data", "console", "vm.secrets", editUserData),
    ],
    [
      vm.firmware === "uefi" && !hasPower && item("uefi-reset", "reboot", "uefi.reset", resetUefi),
      !vm.adopted && item("rebuild", "images", "vm.rebuild", rebuildVm, true),
      !vm.delete_protection && item("destroy", "x", "vm.delete", () => power.deleteVm(vm, backToList), true),
    ],
  ];
  return groups
    .map((group) => group.filter(Boolean))
    .filter((group) => group.length)
    .flatMap((group, n) => (n ? [null, ...group] : group));
}
