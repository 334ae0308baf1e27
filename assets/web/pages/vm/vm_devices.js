// Buttons that add, enlarge and remove the disks and network interfaces of a VM.
import { number, t } from "../../i18n.js";
import { isAllowedEverywhere } from "../../permissions.js";
import { moveDiskButton } from "./disk_move.js";
import { changeButton, described, vmDialog } from "./vm_dialog.js";

export function addDiskButton(vm) {
  const formOptions = { overrides: { pool: { "x-form": { empty: "disk-add.same-pool" } } } };
  const add = () => vmDialog(vm, "AddDisk", "disk-add", { formOptions });
  return changeButton(t("disk-add"), "vm.change", add);
}

/** The first disk cannot be removed or left out of backups. */
export function diskButtons(vm, disk) {
  const options = { words: { n: disk.number, gib: number(disk.size_gb) }, fixed: { number: disk.number } };
  const label = t("disk.n", { n: disk.number });
  const overrides = { size_gb: { minimum: disk.size_gb, ...described("new-size", "new-size") } };
  const formOptions = { preset: { size_gb: disk.size_gb }, overrides };
  const isReady = (values) => values.size_gb !== disk.size_gb;
  const enlarge = () => vmDialog(vm, "GrowDisk", "disk-grow", { ...options, formOptions, isReady });
  const remove = () => vmDialog(vm, "DetachDisk", "disk-detach", { ...options, danger: true, name: vm.name });
  const backupKey = disk.backup === false ? "disk-include" : "disk-exclude";
  const fixed = { number: disk.number, backup: disk.backup === false };
  const setBackup = () => vmDialog(vm, "ChangeDisk", backupKey, { ...options, fixed });
  return [
    changeButton(t("disk-grow"), "vm.change", enlarge, label),
    moveDiskButton(vm, disk),
    disk.number > 0 && isAllowedEverywhere("vm.change") && changeButton(t(backupKey), "vm.change", setBackup, label),
    disk.number > 0 && changeButton(t("device.remove"), "vm.change", remove, label),
  ];
}

export const addInterfaceButton = (vm) =>
  changeButton(t("nic-add"), "vm.change", () =>
    vmDialog(vm, "AddInterface", "nic-add", { formOptions: { overrides: { network: described("nic-network") } } }),
  );

export function removeInterfaceButton(vm, nic) {
  const options = { words: { n: nic.number, mac: nic.mac }, fixed: { number: nic.number }, danger: true };
  const remove = () => vmDialog(vm, "RemoveInterface", "nic-remove", options);
  return changeButton(t("device.remove"), "vm.change", remove, t("nic.n", { n: nic.number }));
}

export const resetNetworkButton = (vm) =>
  changeButton(t("network-reset"), "vm.change", () =>
    vmDialog(vm, "ResetNetwork", "network-reset", {
      formOptions: { overrides: { snapshot: described("snapshot-first", "snapshot-first") } },
    }),
  );
