// Checkboxes for the rows of a table, and a bar with what can be done with the checked ones.
import { number, t } from "../../i18n.js";
import { h } from "../dom.js";
import { smallButton } from "../forms/fields.js";
import { writeButton } from "../write_buttons.js";

/**
 * `actions`: [{text, run(rows), danger, isOffered()}]. `isSelectable(row)`: whether a row gets a checkbox.
 * `shownRows()`: the rows in their order on the screen. Returns {column, bar, toggle(row, isRange), show(rows)}.
 */
export function rowSelection({ actions, isSelectable }, shownRows) {
  const ids = new Set();
  let rows = [];
  let lastToggled = null;
  const count = h("b", { class: "strong", role: "status" });
  const checkbox = (attributes) => h("label", { class: "checkbox" }, h("input", { type: "checkbox", ...attributes }));
  const header = checkbox({ "aria-label": t("selection.all"), tabindex: "-1", onchange: () => selectAll(!ids.size) });
  const selectedRows = () => rows.filter((row) => ids.has(row.id));
  const quiet = { class: "btn compact quiet" };
  const buttons = actions.map(({ text, run, danger }) =>
    writeButton(smallButton(text, () => run(selectedRows()), danger ? { class: "btn compact danger" } : {})),
  );
  const bar = h(
    "div",
    { class: "selection-bar", role: "group", "aria-label": t("selection"), hidden: true },
    count,
    smallButton(t("selection.all"), () => selectAll(true), quiet),
    smallButton(t("selection.clear"), () => selectAll(false), quiet),
    h("div", { class: "btns" }, buttons),
  );

  function draw() {
    bar.hidden = !ids.size;
    actions.forEach(({ isOffered }, n) => (buttons[n].hidden = isOffered?.() === false));
    count.textContent = t("selection.count", { n: number(ids.size) });
    header.firstChild.checked = ids.size > 0;
    header.firstChild.indeterminate = ids.size > 0 && ids.size < rows.length;
    for (const box of bar.parentElement?.querySelectorAll("[data-selects]") ?? []) box.checked = ids.has(box.dataset.selects);
  }

  function selectAll(isSelected) {
    ids.clear();
    lastToggled = null;
    if (isSelected) for (const row of rows) ids.add(row.id);
    draw();
  }

  /** The ids from the row that was toggled last to this one. */
  function rangeTo(id) {
    const shownIds = shownRows().map((row) => row.id);
    const ends = [shownIds.indexOf(lastToggled), shownIds.indexOf(id)];
    return ends.includes(-1) ? [id] : shownIds.slice(Math.min(...ends), Math.max(...ends) + 1);
  }

  function toggle({ id }, isRange = false) {
    const isSelected = !ids.has(id);
    const selectableIds = new Set(rows.map((row) => row.id));
    for (const each of isRange ? rangeTo(id) : [id]) {
      if (isSelected && selectableIds.has(each)) ids.add(each);
      else ids.delete(each);
    }
    lastToggled = id;
    draw();
  }

  const cell = (row) =>
    isSelectable(row) &&
    checkbox({
      "aria-label": t("selection.row", { name: row.name }),
      "data-selects": row.id,
      tabindex: "-1",
      checked: ids.has(row.id),
      onclick: (event) => toggle(row, event.shiftKey),
    });

  return {
    column: { key: "selected", label: t("selection"), class: "k-select", header, cell },
    bar,
    toggle,
    /** Rows that the list no longer shows lose their selection, so that no action reaches them unseen. */
    show(listedRows) {
      rows = listedRows.filter(isSelectable);
      const listedIds = new Set(ids.size ? rows.map((row) => row.id) : []);
      for (const id of ids) if (!listedIds.has(id)) ids.delete(id);
      draw();
    },
  };
}
