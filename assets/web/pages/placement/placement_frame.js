// What all pages of Placement have: the title, and the links between them.
import { tabbedPages } from "../../components/tabbed_pages.js";
import { loadTexts, t } from "../../i18n.js";

await loadTexts("placement");

const TABS = { "": "placementrule.read", balance: "balance.read" };

export const { page: placementPage } = tabbedPages("placement", TABS, (tab) => t(`placement.tab.${tab || "rules"}`));
