// Lets the filter of a list search a whole log, and not only its newest rows, which are in the store.
import { dateTime, number, occursInTexts, t } from "../../i18n.js";
import { currentPlace, setQuery } from "../../router.js";
import { h } from "../dom.js";
import { olderRows } from "./older_rows.js";

// The texts from which the panel makes the rows of events and operations.
const OWN_TEXTS = /^(says|placed|title|op|batch|vms|who|reason|scheduled|role|state)\./;
const MAX_WORDS = 5;
const BOUNDS = ["from", "until"];

/**
 * The words of a search that the server can look for. It has neither the panel's own texts nor its translations and
 * formatted numbers, so such words are compared in the browser only.
 */
const serverWords = (search) =>
  (search.match(/[a-z0-9]([a-z0-9._@-]*[a-z0-9])?/g) ?? [])
    .filter((word) => word.length <= 100 && !/^\d{1,3}(\.\d{3})*$/.test(word) && !occursInTexts(word, OWN_TEXTS))
    .slice(0, MAX_WORDS);

/** The beginning of the day in the address, or with `until` its end, in ms. NaN if there is none. */
function boundOf(name) {
  const day = new Date(`${currentPlace().query.get(name)}T00:00`);
  return day.setDate(day.getDate() + (name === "until" ? 1 : 0));
}

/**
 * The option `log` of `listPage`. `timeField`: the field with the time of a row. `isFinal`: as in `olderRows`. A view
 * of the list can have `filter`, the same condition for the server, and `isInStore` if the store has all its rows.
 */
export const logSearch = (timeField, isFinal) => (kind, draw) => {
  const older = olderRows(kind, draw, isFinal);
  const inputs = BOUNDS.map((name) => h("input", { class: "input", type: "date", name, onchange: saveDays }));
  const hasDays = () => BOUNDS.some((name) => !Number.isNaN(boundOf(name)));
  const searchedText = () => t("older.searched", { time: dateTime(older.oldest()[timeField]) });
  let shownDays = "";

  function saveDays() {
    setQuery(Object.fromEntries(inputs.map((input) => [input.name, input.value])));
    shownDays = String(inputs.map((input) => input.value));
    draw();
  }

  /** Only after a change of the address, since a field that is being typed into has no value yet. */
  function showDays() {
    const days = BOUNDS.map((name) => currentPlace().query.get(name) ?? "");
    if (String(days) !== shownDays) inputs.forEach((input, n) => (input.value = days[n]));
    shownDays = String(days);
  }

  return {
    tools: h(
      "div",
      { class: "days" },
      inputs.map((input) => h("label", {}, t(`older.${input.name}`), input)),
    ),
    isFiltered: hasDays,
    clear: () => setQuery({ from: "", until: "" }),
    /** Returns [all known rows, those that match]. `isMatch` is null if the list has no search and no view. */
    find(isMatch, search, view) {
      showDays();
      const [from, until] = BOUNDS.map(boundOf);
      const isInDays = (row) => !(Date.parse(row[timeField]) < from || Date.parse(row[timeField]) >= until);
      const matches = isMatch || hasDays() ? (row) => isInDays(row) && (isMatch?.(row) ?? true) : null;
      const conditions = [
        view?.filter,
        from > 0 && `${timeField}>=${from}`,
        until > 0 && `${timeField}<${until}`,
        ...serverWords(search).map((word) => `search~${word}`),
      ];
      const rows = older.rows(matches, conditions.filter(Boolean).join());
      return [rows, matches ? rows.filter(matches) : rows];
    },
    /** Whether a view may have more rows than are known. */
    hasMore: (view) => !view.isInStore && !older.hasAll(view.filter),
    problem: older.problem,
    /** What stands in place of "No matches" while that is not certain; null if it is. */
    unfinishedText: () => (older.isSearching() ? t("older.searching") : older.hasMore() ? searchedText() : null),
    footer(rows, isFiltered) {
      const n = number(rows.length);
      if (!isFiltered) return rows.length ? [t(older.hasMore() ? "rows.newest" : "rows", { n })] : [];
      return [t("filter.found", { n }), this.unfinishedText()].filter(Boolean);
    },
    button: older.button,
    end: older.end,
  };
};
