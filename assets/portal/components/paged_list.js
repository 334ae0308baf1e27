// A list that the server sends in pages.
import { get } from "../http.js";
import { t } from "../i18n.js";
import { refreshAll } from "../live.js";
import { button } from "./parts.js";

const PAGE_ROWS = 50;
const MAX_PAGE_ROWS = 200;

/** The first `count` rows of a list: {items, next}. */
export async function loadRows(path, query = {}, count = Infinity) {
  const items = [];
  let next = "";
  do {
    const page = await get(path, { ...query, cursor: next, limit: Math.min(MAX_PAGE_ROWS, count - items.length) });
    items.push(...page.items);
    next = page.next;
  } while (next && items.length < count);
  return { items, next };
}

/** Returns {load(query), moreButton(list)}. The button makes each further `load` longer by a page. */
export function pagedList(path) {
  let count = PAGE_ROWS;
  function showMore() {
    count += PAGE_ROWS;
    refreshAll();
  }
  return {
    load: (query) => loadRows(path, query, count),
    moreButton: (list) => list.next && button(t("show-more"), showMore, "show-more"),
  };
}
