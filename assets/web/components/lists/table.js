// A table that builds only the visible rows, so that 10,000 rows scroll smoothly. It is one tab stop; j, k and Enter
// move. No row moves while the pointer is over the table: new rows are added at the end, removed ones stay, faded.
import { t } from "../../i18n.js";
import { h, icon } from "../dom.js";
import { fitColumns } from "./column_fit.js";
import { equalHeights, measuredHeights } from "./row_heights.js";

// The drawn rows change in steps of this many, so that most frames of a scroll need no layout.
const STEP_ROWS = 8;
// For this long after scrolling, new measurements do not change the order.
const SCROLL_REST_MS = 1000;
const COLLATOR = new Intl.Collator(undefined, { numeric: true, sensitivity: "base" });

/**
 * `columns`: {key, label, class, value(row), cell(row)}; the one with `head` is the row's header. `fingerprint(row)`:
 * what a row shows besides its own fields. `open(row)`: called when a row is chosen. `sort`: {key, down};
 * `onSort(sort)`: called when the user chooses another order. `toggle(row, isRange)`: called for the space key, and
 * for a click with Shift. `wraps`: rows differ in height. `fits`: as in `fitColumns`. A column with `header` has this
 * element in place of its label. One that `startsDown` is first sorted descending. The cells of one that `isLive`
 * change with `refresh()`.
 */
export function table({
  label,
  columns,
  open,
  sort = null,
  onSort = () => {},
  toggle = null,
  wraps = false,
  fits = false,
  empty = null,
  address = null,
  fingerprint: versionOf = null,
}) {
  let isPointerInside = false;
  let rows = [];
  let orderedRows = [];
  let active = -1;
  let selected = null;
  let loading = true;
  let frame = 0;
  let width = 0;
  let drawnStep = 0;
  let scrolledAt = -Infinity;
  const heights = wraps ? measuredHeights() : equalHeights();
  const changedIds = new Set();
  const drawnRows = new Map();
  const topSpacer = spacer();
  const bottomSpacer = spacer();
  const body = h("tbody", { role: "rowgroup" });
  const headers = columns.map(buildHeader);
  const grid = h(
    "table",
    {
      class: `table cards${wraps ? " wraps" : ""}${fits ? " fits" : ""}`,
      role: "grid",
      tabindex: "0",
      "aria-label": label,
      onkeydown: handleKey,
      onfocus: () => active < 0 && step(1),
    },
    h("thead", { role: "rowgroup" }, h("tr", { role: "row", "aria-rowindex": 1 }, headers)),
    body,
  );
  const placeholder = h("div", { class: "none" });
  const scroll = h("div", { class: "scroll", onscroll: handleScroll }, grid, placeholder);
  body.addEventListener("pointerenter", (event) => {
    isPointerInside = event.pointerType === "mouse";
  });
  body.addEventListener("pointerleave", () => {
    if (isPointerInside) {
      isPointerInside = false;
      arrange(isHeld());
    }
  });
  // A click with Shift selects rows, and not their text.
  body.addEventListener("mousedown", (event) => toggle && event.shiftKey && event.preventDefault());
  new ResizeObserver(() => {
    if (fits && width !== scroll.clientWidth) fitColumns(grid, scroll, true);
    width = scroll.clientWidth;
    if (!wraps) measure();
    drawSoon();
  }).observe(scroll);

  /** Whether the rows have to keep their places: the pointer is over them, or the menu of one is open. */
  function isHeld() {
    return isPointerInside || Boolean(body.querySelector("[aria-expanded]"));
  }

  function sortColumn() {
    return sort && columns.find((candidate) => candidate.key === sort.key);
  }

  function spacer() {
    return h("tr", { class: "spacer", "aria-hidden": "true" }, h("td", { colspan: columns.length }));
  }

  function buildHeader(column) {
    const arrow = icon("down");
    const button = h("button", { type: "button", tabindex: "-1", onclick: () => sortBy(column) }, column.label, arrow);
    return h(
      "th",
      { role: "columnheader", scope: "col", class: column.class },
      column.header ?? (column.value ? button : h("span", { class: "screen-reader-only" }, column.label)),
    );
  }

  function sortBy(column) {
    sort = { key: column.key, down: sort?.key === column.key ? !sort.down : Boolean(column.startsDown) };
    onSort(sort);
    arrange(false, true);
  }

  /** The current rows in the order of the displayed ones. */
  function keepOrder() {
    const currentRows = new Map(rows.map((row) => [row.id, row]));
    const previousRows = orderedRows.map((row) => currentRows.get(row.id) ?? { ...row, isRemoved: true });
    const orderedIds = new Set(orderedRows.map((row) => row.id));
    return [...previousRows, ...rows.filter((row) => !orderedIds.has(row.id))];
  }

  /** `isAsked`: the user has chosen other rows or another order. */
  function arrange(keepsOrder = false, isAsked = false) {
    const column = sortColumn();
    const activeId = orderedRows[active]?.id ?? selected;
    orderedRows = keepsOrder ? keepOrder() : column?.value ? sorted(rows, column.value, sort.down) : [...rows];
    heights.reset(orderedRows);
    columns.forEach((candidate, n) => {
      const isSorted = candidate === column;
      if (isSorted) headers[n].setAttribute("aria-sort", sort.down ? "descending" : "ascending");
      else headers[n].removeAttribute("aria-sort");
    });
    // The keys stay with their row when it moves, so that they do not act on another one.
    const found = activeId === null ? -1 : orderedRows.findIndex((row) => row.id === activeId);
    active = selected === null && (found < 0 || isAsked) ? Math.min(active, orderedRows.length - 1) : found;
    grid.setAttribute("aria-rowcount", String(orderedRows.length + 1));
    placeholder.replaceChildren(...(orderedRows.length || loading || !empty ? [] : [empty()]));
    draw();
  }

  /** Returns whether the positions of the rows have changed. */
  function measure() {
    return heights.measure([...body.querySelectorAll("tr[data-id]")]);
  }

  function handleScroll() {
    scrolledAt = performance.now();
    if (wraps || Math.floor(heights.indexAt(scroll.scrollTop) / STEP_ROWS) !== drawnStep) drawSoon();
  }

  function drawSoon() {
    cancelAnimationFrame(frame);
    frame = requestAnimationFrame(draw);
  }

  function draw() {
    if (loading) return body.replaceChildren(...placeholderRows());
    drawRows();
    if (!wraps) return;
    // New rows above the visible ones may be higher than estimated, which must not shift those.
    const first = heights.indexAt(scroll.scrollTop);
    const offset = scroll.scrollTop - heights.top(first);
    if (!measure()) return;
    if (Math.abs(heights.top(first) + offset - scroll.scrollTop) >= 1) scroll.scrollTop = heights.top(first) + offset;
    drawRows();
  }

  function drawRows() {
    const count = orderedRows.length;
    const first = Math.min(count, heights.indexAt(scroll.scrollTop));
    const visibleCount = heights.indexAt(heights.top(first) + (scroll.clientHeight || 800)) - first + 1;
    drawnStep = Math.floor(first / STEP_ROWS);
    const from = Math.max(0, (drawnStep - 1) * STEP_ROWS);
    const until = Math.min(count, (drawnStep + 2) * STEP_ROWS + visibleCount);
    topSpacer.firstChild.style.setProperty("height", `${heights.top(from)}px`);
    bottomSpacer.firstChild.style.setProperty("height", `${heights.top(count) - heights.top(until)}px`);
    const visibleRows = orderedRows.slice(from, until).map((row, n) => element(row, from + n));
    const visibleIds = new Set(visibleRows.map((tr) => tr.dataset.id));
    for (const id of [...drawnRows.keys()]) if (!visibleIds.has(id)) drawnRows.delete(id);
    const parts = [from ? topSpacer : null, ...visibleRows, until < orderedRows.length ? bottomSpacer : null].filter(
      Boolean,
    );
    // Elements that stay are not moved: moving one would take its focus and highlight it again.
    for (const child of [...body.children]) if (!parts.includes(child)) child.remove();
    parts.forEach((part, n) => {
      if (body.children[n] !== part) body.insertBefore(part, body.children[n] ?? null);
    });
    const activeRow = orderedRows[active];
    if (activeRow && drawnRows.has(activeRow.id))
      grid.setAttribute("aria-activedescendant", drawnRows.get(activeRow.id).tr.id);
    else grid.removeAttribute("aria-activedescendant");
  }

  function element(row, n) {
    let drawn = drawnRows.get(row.id);
    const version = versionOf?.(row);
    if (drawn?.row !== row || drawn.version !== version) {
      drawn = { row, version, tr: buildRow(row) };
      drawnRows.set(row.id, drawn);
    }
    drawn.tr.setAttribute("aria-rowindex", String(n + 2));
    drawn.tr.setAttribute("aria-selected", String(row.id === selected));
    drawn.tr.classList.toggle("active", n === active);
    if (changedIds.delete(row.id)) drawn.tr.classList.add("changed");
    return drawn.tr;
  }

  function buildRow(row) {
    const tr = h(
      "tr",
      {
        role: "row",
        class: row.isRemoved ? "removed" : null,
        id: `row-${row.id}`,
        "data-id": row.id,
        onclick: (event) => handleClick(event, row),
        onanimationend: () => tr.classList.remove("changed"),
      },
      columns.map((column) =>
        column.head
          ? h(
              "th",
              { role: "rowheader", scope: "row", class: column.class },
              address ? h("a", { href: address(row), tabindex: "-1" }, column.cell(row)) : column.cell(row),
            )
          : h(
              "td",
              { role: "gridcell", class: column.class, "data-label": `${column.label} ` },
              column.cell(row),
            ),
      ),
    );
    return tr;
  }

  function handleClick(event, row) {
    if (event.target.closest("button, .k-select, .k-menu") || !open || row.isRemoved) return;
    if (event.target.closest("a") && (event.ctrlKey || event.metaKey || event.shiftKey)) return;
    if (toggle && event.shiftKey) return toggle(row, true);
    if (getSelection()?.toString()) return;
    event.preventDefault();
    active = orderedRows.indexOf(row);
    open?.(row);
    drawSoon();
  }

  function step(distance) {
    if (!orderedRows.length) return;
    active = Math.max(0, Math.min(orderedRows.length - 1, active + distance));
    revealActive();
    if (wraps) revealActive(); // its height is known only now
  }

  function revealActive() {
    const [top, end] = [heights.top(active), heights.top(active + 1)];
    const visibleHeight = scroll.clientHeight - grid.tHead.offsetHeight;
    if (top < scroll.scrollTop) scroll.scrollTop = top;
    else if (end > scroll.scrollTop + visibleHeight) scroll.scrollTop = end - visibleHeight;
    draw();
  }

  function handleKey(event) {
    const move = {
      ArrowDown: 1,
      ArrowUp: -1,
      PageDown: 15,
      PageUp: -15,
      Home: -orderedRows.length,
      End: orderedRows.length,
    }[event.key];
    if (move) {
      event.preventDefault();
      step(move);
    }
    if (event.key === " " && toggle && event.target === grid && orderedRows[active]) {
      event.preventDefault();
      toggle(orderedRows[active], event.shiftKey);
    }
    if ([".", "ContextMenu"].includes(event.key) && orderedRows[active]) {
      step(0);
      const button = drawnRows.get(orderedRows[active].id)?.tr.querySelector(".k-menu button");
      if (button) event.preventDefault();
      button?.click();
    }
    if (event.key === "Enter" && event.target === grid && orderedRows[active]) open?.(orderedRows[active]);
  }

  function placeholderRows() {
    return Array.from({ length: 8 }, (_, n) =>
      h(
        "tr",
        { role: "row", class: "placeholder-row" },
        columns.map((column) =>
          h(
            column.head ? "th" : "td",
            { class: column.class, role: column.head ? "rowheader" : "gridcell" },
            h(
              "span",
              { class: `placeholder w${4 + ((n + column.key.length) % 3) * 4}` },
              h("span", { class: "screen-reader-only" }, t("loading")),
            ),
          ),
        ),
      ),
    );
  }

  draw();
  return {
    element: scroll,
    grid,
    step,
    open: () => orderedRows[active] && open?.(orderedRows[active]),
    /** Sort by {key, down}, from the next `show` on. */
    order(newSort) {
      sort = newSort;
    },
    /**
     * Show these rows. Those in `changed` are highlighted once. Without `changed` the user asked for the rows, so
     * they may move.
     */
    show(newRows, changed = null) {
      const isFirst = loading;
      loading = false;
      rows = newRows;
      for (const id of changed ?? []) changedIds.add(id);
      arrange(isHeld() && changed !== null && !isFirst, changed === null);
      if (fits && (isFirst || !isHeld())) fitColumns(grid, scroll, isFirst);
      if (measure()) draw();
      changedIds.clear();
    },
    /** Draw the live cells again. The rest of a row stays, with a click or a selection of text in it. */
    refresh() {
      if (loading) return;
      for (const { row, tr } of drawnRows.values())
        columns.forEach((column, n) => column.isLive && tr.children[n].replaceChildren(column.cell(row)));
      if (sortColumn()?.isLive && !isHeld() && performance.now() - scrolledAt > SCROLL_REST_MS) arrange();
    },
    /** Whether the column with this key can be seen: it is in the table, and has not given way. */
    shows: (key) => headers[columns.findIndex((column) => column.key === key)]?.offsetWidth > 0,
    /** The rows in the order in which they are shown. */
    rows: () => orderedRows,
    /** Mark the row whose details are open. */
    select(id) {
      selected = id;
      if (id !== null) active = orderedRows.findIndex((row) => row.id === id);
      draw();
    },
  };
}

/** A sorted copy of the rows. The value of each row is computed once. */
function sorted(rows, valueOf, isDescending) {
  const direction = isDescending ? -1 : 1;
  const pairs = rows.map((row) => [valueOf(row), row]);
  return pairs.sort(([a], [b]) => (a === b ? 0 : direction * compare(a, b))).map(([, row]) => row);
}

/** Compares numbers by size, and texts in natural order. */
export function compare(a, b) {
  if (typeof a === "number" && typeof b === "number") return a - b;
  return COLLATOR.compare(String(a ?? ""), String(b ?? ""));
}
