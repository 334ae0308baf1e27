// Lists the VMs whose guests can reach the API of the nodes.
import { h } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { dialog } from "../../components/forms/modal.js";
import { fetchAll } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { to } from "../../router.js";
import { showFailure } from "../vm/vm_dialog.js";

await loadTexts("admin");

function showList(vms) {
  const close = () => box.close();
  const line = ({ id, name, project }) =>
    h(
      "li",
      {},
      h("a", { class: "link", href: to("machines", id, "firewall"), onclick: close }, name),
      h("span", { class: "end" }, project),
    );
  const list = vms.length ? h("ul", { class: "lines" }, vms.map(line)) : h("p", {}, t("api-list.none"));
  const button = h("button", { type: "button", class: "btn", onclick: close }, t("close"));
  const box = dialog(t("api-list.title"), [list, h("p", { class: "muted" }, t("api-list.say"))], [button]);
}

export const showApiAccess = () => fetchAll("/v1/api-access", { sort: "name" }).then(showList, showFailure);

export const apiAccessButton = () => smallButton(t("api-list"), showApiAccess);
