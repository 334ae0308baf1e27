// The button that has a node write the firewall rules of a VM again.
import { loadTexts, t } from "../../i18n.js";
import { changeButton, vmDialog } from "../vm/vm_dialog.js";

await loadTexts("admin");

/** `name()`: the name of the VM with this ID. */
export const applyButton = (id, name) =>
  changeButton(t("fw-apply"), "firewall.change", () => vmDialog({ id, name: name() }, "ApplyFirewall", "fw-apply"));
