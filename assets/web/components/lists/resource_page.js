// Pages of simple resources: a list, with the selected row beside it.
import { number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { detailPanel } from "../detail_panel.js";
import { h } from "../dom.js";
import { listPage } from "./list_page.js";
import { masterDetail } from "./master_detail.js";

/** A column that shows the field `key`. */
export const column = (key, label, cell, options = {}) => ({
  key,
  label: t(label),
  value: (row) => row[key],
  cell,
  ...options,
});
/** The column with the name of the row. */
export const nameColumn = (options = {}) =>
  column("name", "col.name", (row) => row.name, { head: true, class: "name k-name", ...options });

/**
 * `name`: of the page; `kind`: the list in the store; `list`: as in `listPage`; `detail`: as in `detailPanel`; `rest`:
 * the other parts of the address.
 */
export function resourcePage({ name, kind, list, detail, rest }) {
  const title = t(`place.${name}`);
  let visit = null;
  const listing = listPage({
    kind,
    title,
    place: name,
    sort: "name",
    text: (row) => Object.values(row).flat().join(" "),
    footer: (rows) => [t("rows", { n: number(rows.length) })],
    open: (row) => visit(row.id),
    address: (row) => to(name, row.id),
    ...list,
  });
  const page = masterDetail({
    pageName: name,
    title,
    list: listing,
    rest,
    detailOf: (id, go) => detailPanel({ kind, back: title, ...detail }, id, go),
  });
  visit = page.visit;
  return page;
}

/** A list that fills the page. `stay(rest)`: whether an address is still this list. */
export function fullWidthList(name, list, stay) {
  const title = t(`place.${name}`);
  const page = listPage({ title, place: name, ...list });
  return {
    ...page,
    element: h("div", { class: "split" }, page.element),
    crumbs: () => [[title, to(name)]],
    stay(other, rest) {
      if (other !== name || !stay(rest)) return false;
      page.applyQuery();
      return true;
    },
  };
}
