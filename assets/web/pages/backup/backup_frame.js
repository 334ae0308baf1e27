// What all pages of Backups have: the title, the links between them, and the look of a line.
import { h } from "../../components/dom.js";
import { t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";

// Parts of the address, with the permission that each page needs.
const TABS = {
  "": "vmbackup.read",
  status: "backuppolicy.read",
  policies: "backuppolicy.read",
  destinations: "destination.read",
  center: "backup.read",
  key: "recoverykey.read",
};

const tabText = (tab) => t(`backups.tab.${tab || "all"}`);

/** `current`: the part of the address after "backups". */
export function backupHeader(current) {
  const link = (tab) =>
    h(
      "a",
      { class: "tab", href: tab ? to("backups", tab) : to("backups"), "aria-current": tab === current ? "page" : null },
      tabText(tab),
    );
  const tabs = Object.keys(TABS).filter((tab) => isAllowed(TABS[tab]));
  return h(
    "div",
    { class: "backup-header" },
    h("div", { class: "head" }, h("h1", { class: "same" }, t("place.backups"))),
    h("nav", { class: "tabs", "aria-label": t("place.backups") }, tabs.map(link)),
  );
}

/** The crumbs of the page `tab`. */
export const backupCrumbs = (tab) => [
  [t("place.backups"), to("backups")],
  [tabText(tab), ""],
];

/** A page of `makeParts()`, each {element, end()}. Without the permission, it says which role is needed. */
export function backupPage(tab, makeParts, permission = TABS[tab]) {
  const parts = isAllowed(permission) ? makeParts() : [{ element: h("p", {}, t("backups.admins-only")) }];
  const title = h("h2", { class: "screen-reader-only" }, tabText(tab));
  const body = h("div", { class: "backup-body" }, title, ...parts.map((part) => part.element));
  return {
    element: h("div", {}, backupHeader(tab), body),
    crumbs: () => backupCrumbs(tab),
    end: () => parts.forEach((part) => part.end?.()),
  };
}

/** The parts that are not empty, with a dot between them. */
export const dotted = (...parts) => parts.filter(Boolean).flatMap((part, n) => (n ? [" · ", part] : [part]));

/** A word beside a name. */
export const tag = (text) => h("span", { class: "tag" }, text);

/** A line of a list: `marks` stand beside the name, and `details` below it. */
export const line = (name, marks, details, buttons = []) =>
  h(
    "li",
    { class: "backup-line" },
    h("div", { class: "grow" }, h("p", { class: "name" }, h("b", { class: "strong" }, name), marks), details),
    h("div", { class: "btns" }, buttons),
  );

/** One of the `details` of a line. */
export const detail = (...parts) => h("p", { class: "muted" }, dotted(...parts));

/** Whether the part of an address after "backups" names a page, and not a backup. */
export const isBackupTab = (part = "") => part === "restored" || (part !== "" && Object.hasOwn(TABS, part));
