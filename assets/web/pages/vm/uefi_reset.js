// The dialog that gives a stopped VM new UEFI variables, or its former ones.
import { loadTexts } from "../../i18n.js";
import { described, vmDialog } from "./vm_dialog.js";

export async function resetUefi(vm) {
  await loadTexts("admin");
  const formOptions = { overrides: { undo: described("uefi-undo", "uefi-undo") } };
  vmDialog(vm, "ResetUefi", "uefi-reset", { formOptions, danger: true });
}
