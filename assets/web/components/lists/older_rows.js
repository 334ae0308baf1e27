// The rows of a log that are older than those in the store. They are loaded on request, and to complete a search.
import { get } from "../../http.js";
import { t } from "../../i18n.js";
import { fetchRow, listRequest, loadState, NEWEST_ROWS, rowsOf } from "../../store.js";
import { smallButton } from "../forms/fields.js";

const PAGE_SIZE = 1000;
// A search ends after this many pages or matches, and offers to continue.
const SEARCH_PAGES = 5;
const ENOUGH_MATCHES = 200;
const TYPING_DELAY_MS = 250;

/**
 * `kind`: the list in the store. `onChange()` is called when there is something new to draw. `isFinal(row)`: whether a
 * row can no longer change.
 */
export function olderRows(kind, onChange, isFinal = () => true) {
  const [path, { sort }] = listRequest(kind);
  let run = newRun("");
  let matches = null;
  let timer = 0;

  // What has been loaded for one filter of the server.
  function newRun(filter) {
    return { filter, rows: new Map(), cursor: "", pages: 0, maxPages: SEARCH_PAGES, last: null, isComplete: false };
  }

  const hasMore = () => loadState(kind).hasOlder && !run.isComplete;
  const oldestInStore = () => [...rowsOf(kind).values()][NEWEST_ROWS - 1];
  const allRows = () => [...new Map([...run.rows, ...rowsOf(kind)]).values()];
  const isSearching = () =>
    Boolean(matches) &&
    hasMore() &&
    !run.problem &&
    run.pages < run.maxPages &&
    (run.pages === 0 || allRows().filter(matches).length < (ENOUGH_MATCHES * run.maxPages) / SEARCH_PAGES);

  async function loadPage() {
    const current = run;
    if (current.isLoading) return;
    Object.assign(current, { isLoading: true, problem: null });
    for (const [id, row] of rowsOf(kind)) current.rows.set(id, row);
    const query = { sort, limit: PAGE_SIZE, filter: current.filter, cursor: current.cursor };
    try {
      const { items, next } = await get(`${path}?${new URLSearchParams(Object.entries(query).filter(([, v]) => v))}`);
      for (const row of items) current.rows.set(row.id, row);
      Object.assign(current, { cursor: next, isComplete: !next, pages: current.pages + 1, last: items.at(-1) });
    } catch (problem) {
      current.problem = problem;
    }
    current.isLoading = false;
    if (current === run) onChange();
  }

  /** Keep the rows that leave the store as new ones arrive. After a gap, the older rows are loaded again. */
  function followStore() {
    if (!run.rows.size) return;
    if (oldestInStore() && !run.rows.has(oldestInStore().id)) return (run = newRun(run.filter));
    for (const [id, row] of rowsOf(kind)) run.rows.set(id, row);
    for (const row of run.rows.values()) if (!isFinal(row) && !rowsOf(kind).has(row.id)) reloadRow(row.id);
  }

  async function reloadRow(id) {
    const current = run;
    current.rows.delete(id);
    const row = await fetchRow(kind, id).catch(() => null);
    if (!row || !isFinal(row) || current !== run) return;
    current.rows.set(id, row);
    onChange();
  }

  function loadMore() {
    run.maxPages = run.pages + SEARCH_PAGES;
    loadPage();
  }

  const loadButton = smallButton("", loadMore); // it stays the same element, so that it keeps the focus
  return {
    /**
     * All rows that are known. `isMatch(row)`: what the user is looking for, or null. `filter`: conditions for the
     * server, which all such rows meet.
     */
    rows(isMatch = null, filter = "") {
      if (filter !== run.filter) run = newRun(filter);
      matches = isMatch;
      followStore();
      if (isSearching() && !run.isLoading) {
        if (run.pages === 0 && run.isWaiting) return allRows();
        run.isWaiting = true;
        clearTimeout(timer);
        timer = setTimeout(() => isSearching() && loadPage(), run.pages ? 0 : TYPING_DELAY_MS);
      } else run.isWaiting = false;
      return allRows();
    },
    hasMore,
    loadMore,
    isSearching,
    /** Whether all rows that meet `filter` are known. */
    hasAll: (filter = "") => !loadState(kind).hasOlder || (run.isComplete && ["", filter].includes(run.filter)),
    /** The oldest row that has been looked at. */
    oldest: () => run.last ?? oldestInStore(),
    problem: () => run.problem,
    /** The button that loads more rows; nothing if there are none. */
    button() {
      loadButton.textContent = t(matches ? "older.search" : "older.load");
      return hasMore() && !isSearching() ? loadButton : "";
    },
    end() {
      clearTimeout(timer);
      run = newRun("");
    },
  };
}
