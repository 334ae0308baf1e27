// Pages that share a title, and have links to each other below it.
import { t } from "../i18n.js";
import { hasPage, isAllowed } from "../permissions.js";
import { to } from "../router.js";
import { h } from "./dom.js";

/**
 * `place`: the first part of their addresses. `tabs`: the permission that each page needs, by the second part.
 * `tabText(tab)`: the text of a link. Returns {header(tab), crumbs(tab), page(tab, makeParts, permission)}.
 */
export function tabbedPages(place, tabs, tabText) {
  function header(current) {
    const link = (tab) =>
      h(
        "a",
        { class: "tab", href: tab ? to(place, tab) : to(place), "aria-current": tab === current ? "page" : null },
        tabText(tab),
      );
    const allowed = Object.keys(tabs).filter((tab) => isAllowed(tabs[tab]) && (!tab || hasPage(to(place, tab))));
    return h(
      "div",
      { class: "tabbed-header" },
      h("div", { class: "head" }, h("h1", { class: "same" }, t(`place.${place}`))),
      h("nav", { class: "tabs", "aria-label": t(`place.${place}`) }, allowed.map(link)),
    );
  }

  // A narrow window has the last crumb as its only title, so the first tab keeps the name of the place.
  const crumbs = (tab) => [[t(`place.${place}`), to(place)], ...(tab ? [[tabText(tab), ""]] : [])];

  /** A page of `makeParts()`, each {element, end()}. Without the permission, it says which role is needed. */
  function page(tab, makeParts, permission = tabs[tab]) {
    const parts = isAllowed(permission) ? makeParts() : [{ element: h("p", {}, t("backups.admins-only")) }];
    const title = h("h2", { class: "screen-reader-only" }, tabText(tab));
    const body = h("div", { class: "tabbed-body" }, title, ...parts.map((part) => part.element));
    return {
      element: h("div", {}, header(tab), body),
      crumbs: () => crumbs(tab),
      end: () => parts.forEach((part) => part.end?.()),
    };
  }

  return { header, crumbs, page };
}
