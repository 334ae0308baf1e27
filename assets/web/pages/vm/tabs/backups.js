// The tab Backups of a VM: its backups, and beside them its snapshots and exports.
import { backupsSection } from "../../backup/vm_backups_tab.js";
import { exportsSection } from "../vm_exports.js";
import { snapshotsSection } from "../vm_snapshots.js";
import { sectionedTab } from "./sections.js";

/** `currentVm()`: the VM as it is now. */
export const backupsTab = (id, currentVm) =>
  sectionedTab({
    left: { backups: backupsSection(id, currentVm) },
    right: { snapshots: snapshotsSection(id, currentVm), exports: exportsSection(id, currentVm) },
  });
