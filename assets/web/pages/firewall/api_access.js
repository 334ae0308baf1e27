// Shows whether the guest of a VM can reach the API of the nodes. Administrators can change that.
import { h } from "../../components/dom.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { t } from "../../i18n.js";
import { changeButton } from "../vm/vm_dialog.js";

/** Returns the elements for the firewall of the VM with this ID. */
export function apiAccess(id, firewall) {
  const [action, key] = firewall.api_access ? ["DenyApiAccess", "api-deny"] : ["AllowApiAccess", "api-allow"];
  const open = () => keyedDialog(action, key, { name: firewall.vm }, { fixed: { vm: id } });
  const button = changeButton(t(key), "firewall.expose", open);
  return [
    h("div", { class: "section-head with-button" }, h("h3", {}, t("api-access")), button),
    h("p", { class: "muted small" }, t(firewall.api_access ? "api-access.on" : "api-access.off")),
  ];
}
