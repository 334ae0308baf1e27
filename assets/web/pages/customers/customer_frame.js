// What all pages of Customers have: the texts, the links between them, and the mark of a suspension.
import { stateMark } from "../../components/status.js";
import { tabbedPages } from "../../components/tabbed_pages.js";
import { loadTexts, t } from "../../i18n.js";

await loadTexts("customers");

const TABS = {
  "": "customer.read",
  portal: "portal.read",
  mail: "mail.read",
  maintenance: "maintenance.read",
};

export const { page: customersTab } = tabbedPages("customers", TABS, (tab) => t(`customers.tab.${tab || "all"}`));

/** The marks beside the name of a customer or VM. */
export const suspensionMarks = (isSuspended) => (isSuspended ? [stateMark("attention", t("customer.suspended"))] : []);
