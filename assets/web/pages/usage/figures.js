// A small table of figures, and the names of its days and months.
import { h } from "../../components/dom.js";
import { language } from "../../i18n.js";

/** The name of a month such as 2027-01, or of a day such as 2027-01-31. */
export const periodName = (period) =>
  new Date(period).toLocaleDateString(language(), {
    timeZone: "UTC",
    year: "numeric",
    month: "long",
    day: period.length > "2027-01".length ? "numeric" : undefined,
  });

/** The first cell of each row is its name. In a narrow window the table scrolls sideways. */
export function figures(label, titles, rows) {
  const row = ([name, ...cells]) => h("tr", {}, h("th", { scope: "row" }, name), cells.map((cell) => h("td", {}, cell)));
  return h(
    "div",
    { class: "figures", role: "region", "aria-label": label, tabindex: "0" },
    h(
      "table",
      {},
      h("thead", {}, h("tr", {}, titles.map((title) => h("th", { scope: "col" }, title)))),
      h("tbody", {}, rows.map(row)),
    ),
  );
}
