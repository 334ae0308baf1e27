// The dialog that ends a customer with all its data. It lists what is deleted, and what the end would wait for.
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { operationToast } from "../../components/operation_toast.js";
import { get } from "../../http.js";
import { number, t } from "../../i18n.js";
import { go, to } from "../../router.js";

const DELETED = ["vms", "snapshots", "retained_disks", "backups", "vpcs", "users"];
const WAITS = ["protected_vms", "protected_backups", "unreachable_nodes", "needs_operator"];
const MAX_NAMES = 10;

/** The text for a number or a list of names in the preview; none if there is nothing. */
function textOf(preview, key) {
  const [value, names] = [preview[key], Array.isArray(preview[key]) ? preview[key] : []];
  const count = key === "vms" ? preview.vm_count : (value.length ?? value);
  const list = [...names.slice(0, MAX_NAMES), ...(names.length > MAX_NAMES ? ["…"] : [])].join(", ");
  return count ? [t(`customer.has.${key}`, { n: number(count), list })] : [];
}

function group(title, preview, keys) {
  const items = keys.flatMap((key) => textOf(preview, key)).map((text) => h("li", {}, text));
  return items.length ? [h("div", { class: "section-head" }, h("h3", {}, title)), h("ul", {}, ...items)] : [];
}

/** Open the dialog. The user has to type the name of the customer. */
export async function endCustomer({ id, name }) {
  const preview = await get(`/v1/customers/${id}/end`);
  const hasProtected = preview.protected_vms.length > 0 || preview.protected_backups > 0;
  await keyedDialog("EndCustomer", "customer-end", preview, {
    fixed: { customer: id },
    shown: { customer: name },
    danger: true,
    name,
    details: [
      ...group(t("customer-end.deleted"), preview, DELETED),
      ...textOf(preview, "kept_networks").map((text) => h("p", {}, text)),
      ...group(t("customer-end.waits"), preview, WAITS),
    ],
    formOptions: {
      only: hasProtected ? ["include_protected"] : [],
      overrides: { include_protected: named("customer-end-protected") },
    },
    done({ operation }) {
      operationToast(operation, t("customer-end.said", { name }));
      go(to("customers"));
    },
  });
}
