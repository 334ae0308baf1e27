// Checkboxes for the rows of a table, and a bar with what can be done with the checked ones.
import { number, t } from "../../i18n.js";
import { h } from "../dom.js";
import { smallButton } from "../forms/fields.js";
import { writeButton } from "../write_buttons.js";

/**
 * `actions`: [{text, run(rows)}]. `isSelectable(row)`: whether a row gets a checkbox. Returns {column, bar,
 * toggle(row), show(rows)}.
 */
export function rowSelection({ actions, isSelectable }) {
  const ids = new Set();
  let rows = [];
  const count = h("b", { class: "strong", role: "status" });
  const checkbox = (attributes) => h("label", { class: "checkbox" }, h("input", { type: "checkbox", ...attributes }));
  const header = checkbox({ "aria-label": t("selection.all"), tabindex: "-1", onchange: () => selectAll(!ids.size) });
  const selectedRows = () => rows.filter((row) => ids.has(row.id));
  const quiet = { class: "btn compact quiet" };
  const bar = h(
    "div",
    { class: "selection-bar", role: "group", "aria-label": t("selection"), hidden: true },
    count,
    smallButton(t("selection.all"), () => selectAll(true), quiet),
    smallButton(t("selection.clear"), () => selectAll(false), quiet),
    h(
      "div",
      { class: "btns" },
      actions.map(({ text, run }) => writeButton(smallButton(text, () => run(selectedRows())))),
    ),
  );

  function draw() {
    bar.hidden = !ids.size;
    count.textContent = t("selection.count", { n: number(ids.size) });
    header.firstChild.checked = ids.size > 0;
    header.firstChild.indeterminate = ids.size > 0 && ids.size < rows.length;
    for (const box of bar.parentElement?.querySelectorAll("[data-selects]") ?? []) box.checked = ids.has(box.dataset.selects);
  }

  function selectAll(isSelected) {
    ids.clear();
    if (isSelected) for (const row of rows) ids.add(row.id);
    draw();
  }

  function toggle({ id }) {
    if (!ids.delete(id) && rows.some((row) => row.id === id)) ids.add(id);
    draw();
  }

  const cell = (row) =>
    isSelectable(row) &&
    checkbox({
      "aria-label": t("selection.row", { name: row.name }),
      "data-selects": row.id,
      tabindex: "-1",
      checked: ids.has(row.id),
      onchange: () => toggle(row),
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
