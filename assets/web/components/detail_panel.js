// The details of a selected row: heading with actions, facts, and related objects.
import { t } from "../i18n.js";
import { fetchRow, loadState, rowsOf, watch } from "../store.js";
import { h, icon } from "./dom.js";
import { badge } from "./status.js";

/** A name and its value; nothing if the value is empty. */
export const fact = (name, value, note = "") =>
  value || value === 0
    ? [h("dt", {}, name), h("dd", {}, value, note && h("span", { class: "muted" }, " · ", note))]
    : [];

/** A titled list; `emptyText`: the text for an empty one; `button` stands beside the title. */
export function section(title, lines, emptyText = "", button = "") {
  return h(
    "section",
    { class: "section" },
    h("div", { class: button ? "section-head with-button" : "section-head" }, h("h3", {}, title), button),
    lines.length ? h("ul", { class: "lines" }, lines) : h("p", { class: "muted pad" }, emptyText),
  );
}

/** The heading: a way back, the name, and a button to close. */
export function detailHeading(visit, back, title) {
  return [
    h("button", { type: "button", class: "btn quiet compact back", onclick: () => visit() }, icon("left"), back),
    h(
      "h2",
      {},
      title,
      h(
        "span",
        { class: "btns" },
        h(
          "button",
          {
            type: "button",
            class: "btn square quiet compact close",
            "aria-label": t("close"),
            title: t("close"),
            onclick: () => visit(),
          },
          icon("x"),
        ),
      ),
    ),
  ];
}

/**
 * Replace the children. If a button or link among them has the focus, its new copy gets it, or the one with the same
 * `data-key`.
 */
export function replaceKeepingFocus(parent, children) {
  const focused = parent.contains(document.activeElement) && document.activeElement;
  parent.replaceChildren(...children);
  if (!focused) return;
  const isCopy = (copy) => (focused.dataset.key ? copy.dataset.key === focused.dataset.key : copy.isEqualNode(focused));
  [...parent.querySelectorAll("a, button")].find(isCopy)?.focus({ preventScroll: true });
}

/**
 * The panel of the row `id`. `kind`, `alsoWatch`: the lists that it is drawn from; `subscribeTo`: as in `listPage`. `subtitle(row)`, `actions(row,
 * visit)` and `body(row)` return its parts.
 */
export function detailPanel(
  { kind, alsoWatch = [], subscribeTo = [], back, state, subtitle, actions, body, name = (row) => row.name },
  id,
  visit,
) {
  const heading = h("div", { class: "detail-head" });
  const main = h("div", { class: "detail-body" });
  const element = h("article", { class: "detail", id: "detail", tabindex: "-1", "aria-label": back }, heading, main);
  let drawnRow = null;
  let olderRow; // undefined until it is needed, null if there is none

  async function findOlderRow() {
    olderRow = null;
    olderRow = await fetchRow(kind, id).catch(() => null);
    if (olderRow) draw();
  }

  function draw() {
    const row = rowsOf(kind).get(id) ?? olderRow;
    if (!row) {
      const isLoaded = loadState(kind).loaded;
      if (isLoaded && olderRow === undefined) findOlderRow();
      heading.replaceChildren(...detailHeading(visit, back, h("span", {}, t(isLoaded ? "gone" : "loading"))));
      main.replaceChildren();
      drawnRow = null;
      dispatchEvent(new Event("crumbs"));
      return;
    }
    // Drawn only for a new version of this row. Otherwise an open menu would close when another row changes.
    if (drawnRow !== row)
      heading.replaceChildren(
        ...detailHeading(visit, back, [h("span", { class: "clip" }, name(row)), state && badge(state(row))]),
        h("p", { class: "description" }, subtitle?.(row) ?? ""),
        h("div", { class: "btns" }, actions?.(row, visit) ?? []),
      );
    drawnRow = row;
    replaceKeepingFocus(main, body(row).flat().filter(Boolean));
    dispatchEvent(new Event("crumbs"));
  }

  const stops = [
    ...[kind, ...alsoWatch].map((list) => watch(list, draw)),
    ...subscribeTo.map((subscribe) => subscribe(draw)),
  ];
  draw();
  return {
    element,
    name: () => (drawnRow ? name(drawnRow) : t(loadState(kind).loaded ? "gone" : "loading")),
    show: () => {},
    end: () => stops.forEach((stop) => stop()),
  };
}
