// What all pages of Backups have: the title, and the links between them.
import { tabbedPages } from "../../components/tabbed_pages.js";
import { t } from "../../i18n.js";
import { hasPage } from "../../permissions.js";
import { to } from "../../router.js";

// Parts of the address, with the permission that each page needs.
const TABS = { "": "vmbackup.read", policies: "backuppolicy.read", destinations: "destination.read", settings: "secondsite.read" };
// Further lists of the first tab.
const RELATED = ["status", "report", "deleted", "center"];

const pageText = (part) => t(`backups.tab.${part || "all"}`);

export const { header: backupHeader, crumbs: backupCrumbs, page: backupPage } = tabbedPages("backups", TABS, pageText);

/** The option `related` of the list of backups. */
export const relatedLists = () =>
  RELATED.map((part) => ({ text: pageText(part), address: to("backups", part) })).filter(({ address }) => hasPage(address));
