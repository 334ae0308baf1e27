// A menu that sets the order of a list where there are no column headers: in tree and grid, and on a phone.
import { t } from "../../i18n.js";
import { h, icon } from "../dom.js";
import { menu } from "../menu.js";

/** `onSort({key, down})`: called with the user's choice. Returns {element, show(order, isTable)}. */
export function sortMenu(columns, onSort) {
  const element = h("div", { class: "chips" });

  function show(order, isTable) {
    element.classList.toggle("only-cards", isTable);
    if (element.dataset.fingerprint === JSON.stringify(order)) return;
    element.dataset.fingerprint = JSON.stringify(order);
    const current = columns.find((column) => column.key === order?.key) ?? columns[0];
    const button = h(
      "button",
      { type: "button", class: order?.down ? "chip" : "chip rising" },
      icon("down"),
      t("sort.by", { name: current.label }),
      order?.down && h("span", { class: "screen-reader-only" }, t("sort.down")),
    );
    // The same column again reverses the order.
    const item = (column) => ({
      text: column.label,
      isChecked: column === current,
      action: () => onSort({ key: column.key, down: column === current ? !order?.down : Boolean(column.startsDown) }),
    });
    element.replaceChildren(...menu(button, t("sort"), columns.filter((column) => column.value).map(item)));
  }

  return { element, show };
}
