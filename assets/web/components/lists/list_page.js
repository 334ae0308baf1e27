// A page with a list: title, views, filter, rows, totals. The filter is kept in the address.
import { number, t } from "../../i18n.js";
import { tabsBeside } from "../../navigation.js";
import { mayOpenForm } from "../../permissions.js";
import { currentPlace, preference, setQuery } from "../../router.js";
import { loadState, rowsOf, watch } from "../../store.js";
import { h, icon, shape } from "../dom.js";
import { entryHeader } from "../tabbed_pages.js";
import { columnChoice } from "./column_choice.js";
import { filterChips } from "./filter_chips.js";
import { rowMenuColumn } from "./row_menu.js";
import { rowSelection } from "./row_selection.js";
import { sortMenu } from "./sort_menu.js";
import { table } from "./table.js";

/**
 * `kind`: the list in the store. `columns`, `open`, `address`, `empty`, `fingerprint`, `wraps`: as in `table`.
 * `text(row)`: what the filter searches. `views`: [{id, label, matches(row), isUnknown()}], the last for a view whose
 * rows cannot be counted now. `chips`: as in `filterChips`.
 * `footer(rows)`: texts. `create`, `secondary`: buttons {text, short, address}. `links`: [{text,
 * address, count, isCurrent}] to related lists. `subscribeTo`: [(listener) => stop], what else changes the rows.
 * `layouts`: [{id, label, icon, make}], if rows can be shown in other ways than as a table; the table is the first.
 * `place`: the first part of the address. If that is a tab of an entry, the title and tabs of the entry head the list.
 * `header`: {element, end()}, in place of the title. `selection`: as in `rowSelection`; only the table has it.
 * `rowMenu`: as in `rowMenuColumn`. `watchLive`: (listener) => stop, what changes the live columns. `related`:
 * [{text, address}], links after the views. If a column `isOptional`, the user can choose the columns.
 * `log`: as made by `logSearch`, for a list of which the store has only the newest rows; it replaces `footer`.
 */
export function listPage({
  kind,
  title,
  place,
  header,
  columns,
  open,
  address,
  empty,
  text,
  views = [],
  chips = [],
  links = [],
  tools = [],
  related = [],
  layouts = [],
  subscribeTo = [],
  watchLive,
  rowMenu,
  wraps,
  fingerprint,
  footer,
  create: createButton,
  secondary: secondButton,
  sort,
  selection: selectionOptions,
  log: makeLog,
}) {
  const log = makeLog?.(kind, () => draw(new Set()));
  const selection = selectionOptions && rowSelection(selectionOptions, () => body.rows());
  const [create, secondary] = [createButton, secondButton].map((button) =>
    button && mayOpenForm(button.address) ? button : null,
  );
  const chipFilter = filterChips(chips, () => [...rowsOf(kind).values()], (values) => {
    saveQuery(values);
    draw();
  });
  const chipValues = chipFilter.values;
  const choice =
    columns.some((column) => column.isOptional) && columnChoice(kind, columns, (key) => body.shows(key), rebuildTable);
  let view = "";
  let searchText = "";
  let appliedQuery = null;
  let order = null;
  let layout = null;
  let body = null;
  let selected = null;
  const hasConditions = () => Boolean(searchText || Object.values(chipValues).some(Boolean) || view !== views[0]?.id);
  const isFiltered = () => hasConditions() || Boolean(log?.isFiltered());
  const options = {
    label: title,
    columns,
    open,
    address,
    fingerprint,
    empty: () => (isFiltered() ? noMatches() : empty()),
    onSort: sortBy,
  };
  const menuColumn = rowMenu && rowMenuColumn(rowMenu);
  const tableColumns = () => [selection?.column, ...(choice ? choice.shown() : columns), menuColumn].filter(Boolean);
  const viewContainer = h("div", { class: "rows" });
  const switcher =
    layouts.length > 0 &&
    h(
      "div",
      { class: "switch", role: "group", "aria-label": t("layouts") },
      layouts.map((layout) =>
        h(
          "button",
          { type: "button", "data-layout": layout.id, title: layout.label, onclick: () => chooseLayout(layout) },
          icon(layout.icon),
          h("span", {}, layout.label),
        ),
      ),
    );
  // What the page needs from the rows, in any layout.
  const controls = {
    get grid() {
      return body.grid;
    },
    step(distance) {
      body.step(distance);
      body.grid.focus({ preventScroll: true });
    },
    open: () => body.open(),
    select(id) {
      selected = id;
      body.select(id);
    },
  };
  const field = h("input", {
    class: "input",
    type: "search",
    placeholder: t(innerWidth < 720 ? "filter" : kind === "vms" ? "filter.hint" : "keys.search"),
    "aria-label": t("filter"),
    oninput: () => {
      searchText = field.value;
      saveQuery({ q: searchText });
      draw();
    },
    onkeydown: (event) => {
      if (event.key === "Enter" || event.key === "ArrowDown") {
        event.preventDefault();
        body.grid.focus();
      }
    },
  });
  const tabs = h("nav", { class: "views tabs", "aria-label": t("views") });
  const sorter = layouts.length > 0 && sortMenu(columns, (newOrder) => {
    sortBy(newOrder);
    body.order(order);
    draw();
  });
  const drawSortMenu = () => sorter && sorter.show(order, !layout?.make);
  const filters = h("div", { class: "filters" }, chipFilter.element, sorter?.element);
  const footerElement = h("p", { class: "foot" });
  const errorBanner = h("div", { class: "banner fault", role: "alert", hidden: true });
  const liveCount = h("span", { class: "screen-reader-only", "aria-live": "polite" });
  const button = create && [
    secondary && h("a", { class: "btn compact", href: secondary.address }, secondary.text),
    h("a", { class: "btn compact primary", href: create.address }, icon("plus"), create.text),
  ];
  const linkTabs = h("nav", { class: "views tabs", "aria-label": t("views") });
  const ownHeader = () =>
    tabsBeside(place).length
      ? entryHeader(place, [tools, button])
      : h("div", { class: "title" }, h("h1", {}, title), h("div", { class: "btns" }, tools, button));
  const element = h(
    "section",
    { class: "list", "aria-label": title },
    header?.element ?? ownHeader(),
    errorBanner,
    views.length > 0 && tabs,
    links.length > 0 && linkTabs,
    h(
      "div",
      { class: "tools-row" },
      h("label", { class: "filter-field" }, icon("search"), field),
      filters,
      log?.tools,
      choice?.elements,
      switcher,
      create && secondary && h("a", { class: "btn compact only-narrow", href: secondary.address }, secondary.short),
      create && h("a", { class: "btn compact primary only-narrow", href: create.address }, create.short),
    ),
    viewContainer,
    selection?.bar,
    footerElement,
    liveCount,
  );

  function noMatches() {
    return h(
      "div",
      { class: "empty" },
      h("h2", {}, t(log?.unfinishedText() ? "older.none-yet" : "empty.filter")),
      h("p", {}, log?.unfinishedText() ?? t("empty.filter.say")),
      h("button", { class: "btn compact", type: "button", onclick: clear }, t("filter.clear")),
    );
  }

  /** Show the rows in another layout, now and on the next visit. */
  function chooseLayout(nextLayout) {
    preference(`view.${kind}`, nextLayout.id);
    saveQuery({ view: nextLayout.id });
    showLayout(nextLayout);
    draw();
  }

  function showLayout(nextLayout) {
    if (nextLayout === layout && body) return;
    layout = nextLayout;
    body?.end?.();
    body = nextLayout?.make
      ? nextLayout.make(options)
      : table({ ...options, columns: tableColumns(), toggle: selection?.toggle, wraps, fits: Boolean(choice) });
    if (choice) choice.elements[0].hidden = Boolean(nextLayout?.make);
    body.order(order);
    if (selected !== null) body.select(selected);
    viewContainer.replaceChildren(body.element);
    for (const button of switcher ? switcher.children : [])
      button.setAttribute("aria-pressed", String(button.dataset.layout === nextLayout.id));
  }

  function rebuildTable() {
    const { scrollTop } = body.element;
    body = null;
    showLayout(layout);
    draw();
    body.element.scrollTop = scrollTop;
  }

  function sortBy(newOrder) {
    order = newOrder;
    const text = `${newOrder.key}${newOrder.down ? ".down" : ""}`;
    saveQuery({ sort: text === sort ? "" : text });
    drawSortMenu();
  }

  /** Take layout, view, filter, chips and order from the address, and draw if one of them has changed. */
  function applyQuery() {
    const { query } = currentPlace();
    if (appliedQuery === query.toString()) return;
    const isFirst = appliedQuery === null;
    appliedQuery = query.toString();
    // In old addresses `view` names the view; now it names the layout.
    const show = query.get("show") ?? query.get("view");
    view = views.some((candidate) => candidate.id === show) ? show : views[0]?.id;
    const nextLayout =
      layouts.find((candidate) => candidate.id === query.get("view")) ??
      layouts.find((candidate) => candidate.id === preference(`view.${kind}`)) ??
      layouts[0] ??
      null;
    searchText = query.get("q") ?? "";
    if (field.value !== searchText) field.value = searchText;
    chipFilter.set((id) => query.get(id));
    const [key, down] = (query.get("sort") ?? sort ?? "").split(".");
    order = key ? { key, down: down === "down" } : null;
    showLayout(nextLayout);
    body.order(order);
    // The stored layout is written into the address too, so that the address can be shared.
    if (nextLayout && nextLayout !== layouts[0] && query.get("view") !== nextLayout.id)
      saveQuery(
        show === query.get("view") && view !== views[0]?.id
          ? { view: nextLayout.id, show: view }
          : { view: nextLayout.id },
      );
    if (!isFirst) draw();
  }

  function saveQuery(values) {
    setQuery(values);
    appliedQuery = currentPlace().query.toString();
  }

  function clear() {
    searchText = field.value = "";
    view = views[0]?.id;
    chipFilter.set(() => "");
    log?.clear();
    saveQuery({ q: "", show: "", ...chipValues });
    draw();
    field.focus();
  }

  function draw(changed) {
    const { loaded } = loadState(kind);
    const problem = loadState(kind).problem ?? log?.problem();
    errorBanner.hidden = !problem;
    errorBanner.replaceChildren(problem ? shape("fault") : "", h("p", {}, problem?.message ?? ""));
    if (!loaded) return;
    const [allRows, rows] = findRows();
    drawTabs(allRows);
    drawSortMenu();
    selection?.show(layout?.make ? [] : rows);
    body.show(rows, changed, isFiltered());
    drawLinks();
    const focused = footerElement.contains(document.activeElement) && document.activeElement;
    footerElement.replaceChildren(
      ...(log ? log.footer(rows, isFiltered()) : footer(rows)).map((text) => h("span", {}, text)),
      log?.button() ?? "",
      h("span", { class: "end" }, h("kbd", {}, "j"), " ", h("kbd", {}, "k"), ` ${t("keys.move")}`),
    );
    if (focused) (focused.isConnected ? focused : field).focus();
    if (searchText) liveCount.textContent = t("filter.found", { n: number(rows.length) });
  }

  function refresh() {
    if (body.refresh) body.refresh();
    else if (columns.some((column) => column.isLive && column.key === order?.key)) draw(new Set());
  }

  /** Returns [all rows, those that match the view, the chips and the filter]. */
  function findRows() {
    const search = searchText.trim().toLowerCase();
    const currentView = views.find((candidate) => candidate.id === view);
    const isMatch = (row) =>
      (currentView?.matches(row) ?? true) &&
      chipFilter.matches(row) &&
      (!search || text(row).toLowerCase().includes(search));
    if (log) return log.find(hasConditions() ? isMatch : null, search, currentView);
    const allRows = [...rowsOf(kind).values()];
    return [allRows, allRows.filter(isMatch)];
  }

  function drawTabs(rows) {
    const counts = views.map((candidate) => {
      const count = rows.filter(candidate.matches).length;
      if (candidate.isUnknown?.()) return count ? `${number(count)}+` : "–";
      return number(count) + (log?.hasMore(candidate) ? "+" : "");
    });
    const fingerprint = JSON.stringify([counts, view]);
    if (tabs.dataset.fingerprint === fingerprint) return;
    tabs.dataset.fingerprint = fingerprint;
    tabs.replaceChildren(
      ...views.map((candidate, n) =>
        h(
          "button",
          {
            type: "button",
            class: "tab",
            "aria-current": candidate.id === view ? "true" : null,
            onclick: () => {
              view = candidate.id;
              saveQuery({ show: n ? view : "" });
              draw();
              tabs.children[n].focus();
            },
          },
          candidate.label,
          h("span", { class: "count" }, counts[n]),
        ),
      ),
      ...related.map((link) => h("a", { class: "tab related", href: link.address }, link.text, icon("right"))),
    );
  }

  function drawLinks() {
    const counts = links.map(({ count }) => count && rowsOf(count).size);
    if (!links.length || linkTabs.dataset.fingerprint === String(counts)) return;
    linkTabs.dataset.fingerprint = String(counts);
    linkTabs.replaceChildren(
      ...links.map((link, n) =>
        h(
          "a",
          { class: "tab", href: link.address, "aria-current": link.isCurrent ? "page" : null },
          link.text,
          link.count && h("span", { class: "count" }, number(counts[n])),
        ),
      ),
    );
  }

  applyQuery();
  const subscriptions = [
    watch(kind, draw),
    ...(watchLive ? [watchLive(refresh)] : []),
    ...subscribeTo.map((subscribe) => subscribe(() => draw(new Set()))),
    ...links.filter(({ count }) => count && count !== kind).map(({ count }) => watch(count, drawLinks)),
  ];
  draw();
  drawLinks();
  return {
    element,
    table: controls,
    applyQuery,
    end() {
      subscriptions.forEach((unsubscribe) => unsubscribe());
      body.end?.();
      header?.end();
      log?.end();
    },
    create: create?.address,
  };
}
