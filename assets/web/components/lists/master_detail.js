// A list with the details of the selected row beside it.
import { currentPlace, go, to } from "../../router.js";
import { h } from "../dom.js";

// Parts of an address that the route of a list takes, but that are not the id of a row.
const OTHER_PAGES = ["kept", "disks", "vpc"];

/**
 * `pageName`: first part of the address; `rest`: its other parts. `list`: a `listPage`. `detailOf(id, visit)`:
 * {element, name(), show(tab), end()}.
 */
export function masterDetail({ pageName, title, list, detailOf, rest }) {
  let detail = null;
  let openId = null;
  const element = h("div", { class: "split" }, list.element);

  function visit(...parts) {
    const query = currentPlace().query.toString();
    go(to(pageName, ...parts) + (query ? `?${query}` : ""));
  }

  function show([id = null, tab = ""]) {
    if (openId !== id) {
      detail?.end();
      detail?.element.remove();
      detail = id === null ? null : detailOf(id, visit);
      if (detail) element.append(detail.element);
    }
    openId = id;
    element.classList.toggle("with-detail", id !== null);
    list.table.select(id);
    detail?.show(tab);
  }

  show(rest);
  return {
    element,
    visit,
    table: list.table,
    create: list.create,
    crumbs() {
      return [[title, to(pageName)], ...(detail ? [[detail.name(), ""]] : [])];
    },
    stay(name, nextRest) {
      if (name !== pageName || OTHER_PAGES.includes(nextRest[0])) return false;
      list.applyQuery();
      show(nextRest);
      return true;
    },
    close() {
      if (openId === null) return;
      visit();
      list.table.grid.focus();
    },
    end() {
      list.end();
      detail?.end();
    },
  };
}
