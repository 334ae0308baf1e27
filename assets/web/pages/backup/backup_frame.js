// What all pages of Backups have: the title, and the links between them.
import { tabbedPages } from "../../components/tabbed_pages.js";
import { t } from "../../i18n.js";

// Parts of the address, with the permission that each page needs.
const TABS = {
  "": "vmbackup.read",
  status: "backuppolicy.read",
  report: "backuppolicy.read",
  policies: "backuppolicy.read",
  destinations: "destination.read",
  center: "backup.read",
  deleted: "vmbackup.read",
  site: "secondsite.read",
  key: "recoverykey.read",
};

export const {
  header: backupHeader,
  crumbs: backupCrumbs,
  page: backupPage,
} = tabbedPages("backups", TABS, (tab) => t(`backups.tab.${tab || "all"}`));

/** Whether the part of an address after "backups" names a page, and not a backup. */
export const isBackupTab = (part = "") => part === "restored" || (part !== "" && Object.hasOwn(TABS, part));
