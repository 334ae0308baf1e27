// The menu of a row in the list of VMs.
import { get } from "../../http.js";
import { t } from "../../i18n.js";
import { isAllowed, isAllowedEverywhere } from "../../permissions.js";
import { handoverNode } from "../../replica_state.js";
import { go } from "../../router.js";
import { rowsOf } from "../../store.js";
import { backUp } from "../backup/vm_backup_actions.js";
import * as actions from "./vm_actions.js";
import { vmAddress } from "./vm_navigation.js";
import { isResting, pauseItems, resume } from "./vm_pause.js";
import { changeSettings } from "./vm_settings.js";

// After this time the menu opens with what the list knows.
const DETAILS_TIMEOUT_MS = 1500;

/** Resolves with what the state of the VM and the user's role allow, as items of `menu`. */
export async function rowMenuItems(row) {
  // The list does not say whether a VM is adopted or protected against deletion.
  const signal = AbortSignal.timeout(DETAILS_TIMEOUT_MS);
  const details = row.ours !== false && (await get(actions.path(row), signal).catch(() => null));
  const vm = { ...row, ...details };
  const item = (key, icon, permission, run, danger = false) =>
    isAllowed(permission, vm.project) && { text: t(key), icon, action: () => run(vm), danger };
  return groupsOf(vm, item)
    .map((group) => group.filter(Boolean))
    .filter((group) => group.length)
    .flatMap((group, n) => (n ? [null, ...group] : group));
}

function groupsOf(vm, item) {
  if (vm.ours === false) return [[isAllowedEverywhere("vm.create") && item("adopt", "plus", "vm.create", actions.adopt)]];
  const tab = (name) => () => go(vmAddress(vm.id, name));
  if (!isAllowed("vm.power", vm.project)) return [[item("tab.summary", "info", "vm.read", tab("summary"))]];
  const isOn = ["running", "paused", "stopping", "frozen"].includes(vm.state);
  const openConsole = isOn && item("tab.console", "console", "vm.console", tab("console"));
  const powerOff = (isOn || vm.desired === "on") && item("off", "power", "vm.power", actions.powerOff);
  if (actions.migrationOf(vm))
    return [[openConsole], [item("migrate-cancel", "x", "vm.migrate", actions.cancelMigration), powerOff]];
  const isSettled = ["running", "stopped", "hibernated"].includes(vm.state) || isResting(vm) || handoverNode(vm);
  const canMove = isSettled && rowsOf("nodes").size > 1;
  return [
    [openConsole, item("vm-set", "settings", "vm.change", changeSettings)],
    [
      !isOn && actions.canStart(vm) && item("start", "start", "vm.power", actions.start),
      isResting(vm) && item("vm-resume", "start", "vm.power", resume),
      isOn && item("stop", "power", "vm.power", actions.shutDown),
      isOn && item("reboot", "reboot", "vm.power", actions.reboot),
      ...pauseItems(vm, item),
      powerOff,
    ],
    vm.adopted
      ? []
      : [
          canMove && item("migrate", "right", "vm.migrate", actions.migrate),
          item("tab.snapshots", "copy", "vm.snapshot", tab("snapshots")),
          item("backup-run", "backups", "vmbackup.create", backUp),
        ],
    [!vm.delete_protection && item("destroy", "x", "vm.delete", () => actions.deleteVm(vm, () => {}), true)],
  ];
}
