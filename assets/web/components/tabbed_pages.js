// Pages that share a title, and have links to each other below it.
import { t } from "../i18n.js";
import { entryOf, tabsBeside } from "../navigation.js";
import { hasPage, isAllowed } from "../permissions.js";
import { to } from "../router.js";
import { h } from "./dom.js";

const tabLink = (text, address, isCurrent) => h("a", { class: "tab", href: address, "aria-current": isCurrent ? "page" : null }, text);

const titleWithTabs = (title, links, buttons = null) =>
  h(
    "div",
    { class: "tabbed-header" },
    h("div", { class: "head" }, h("h1", { class: "same" }, title), buttons && h("div", { class: "btns end" }, buttons)),
    h("nav", { class: "tabs", "aria-label": title }, links),
  );

/** The title and the tabs of the navigation's entry that `place` is a tab of. `buttons` stand beside the title. */
export const entryHeader = (place, buttons = null) =>
  titleWithTabs(t(`place.${entryOf(place)}`), tabsBeside(place).map(({ id, name, address }) => tabLink(name, address, id === place)), buttons);

function tabPage(header, title, crumbs, parts) {
  const heading = h("h2", { class: "screen-reader-only" }, title);
  return {
    element: h("div", {}, header, h("div", { class: "tabbed-body" }, heading, ...parts.map((part) => part.element))),
    crumbs,
    end: () => parts.forEach((part) => part.end?.()),
  };
}

const partsIfAllowed = (permission, makeParts) => (isAllowed(permission) ? makeParts() : [{ element: h("p", {}, t("backups.admins-only")) }]);

/** The page of a place that is a tab of an entry, from `makeParts()`: each {element, end()}. */
export function placePage(place, makeParts, permission = "") {
  const title = t(`place.${place}`);
  return tabPage(entryHeader(place), title, () => [[title, to(place)]], partsIfAllowed(permission, makeParts));
}

/**
 * `place`: the first part of their addresses. `tabs`: the permission that each page needs, by the second part.
 * `tabText(tab)`: the text of a link. Returns {header(tab), crumbs(tab), page(tab, makeParts, permission)}.
 * If `place` is itself a tab of an entry, the links look like the views of a list, so that a page has one row of tabs.
 * A page that is not in `tabs` belongs to the first tab, and shows its own title.
 */
export function tabbedPages(place, tabs, tabText) {
  function header(current) {
    const title = t(`place.${place}`);
    const isTab = Object.hasOwn(tabs, current);
    const links = Object.keys(tabs)
      .filter((tab) => isAllowed(tabs[tab]) && (!tab || hasPage(to(place, tab))))
      .map((tab) => tabLink(tabText(tab), tab ? to(place, tab) : to(place), tab === (isTab ? current : "")));
    if (tabsBeside(place).length) return h("div", {}, entryHeader(place), h("nav", { class: "views tabs", "aria-label": title }, links));
    return isTab ? titleWithTabs(title, links) : h("div", {}, titleWithTabs(title, links), h("p", { class: "tab-title" }, tabText(current)));
  }

  // A narrow window has the last crumb as its only title, so the first tab keeps the name of the place.
  const crumbs = (tab) => [[t(`place.${place}`), to(place)], ...(tab ? [[tabText(tab), ""]] : [])];

  /** A page of `makeParts()`, each {element, end()}. Without the permission, it says which role is needed. */
  const page = (tab, makeParts, permission = tabs[tab]) =>
    tabPage(header(tab), tabText(tab), () => crumbs(tab), partsIfAllowed(permission, makeParts));

  return { header, crumbs, page };
}
