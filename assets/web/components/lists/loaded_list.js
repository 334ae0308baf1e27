// A section with a short list that is not in the store.
import { t } from "../../i18n.js";
import { replaceKeepingFocus, section } from "../detail_panel.js";
import { h } from "../dom.js";
import { errorBox } from "../forms/dialog.js";
import { liveAnswer } from "../live_answer.js";

/**
 * The `items` at `path`, loaded again when one of the database's `tables` changes. `lines(items, hasMore)` and
 * `button()` return elements. Returns {element, end()}.
 */
export function loadedList({ path, tables, title, lines, emptyText, button = () => "", note }) {
  const error = errorBox();
  const loading = h("p", { class: "muted" }, t("loading"));
  const list = h("div", {}, loading);
  let waiting = null;
  // An answer waits while a menu is open, since drawing would close it.
  function draw() {
    if (!waiting || list.querySelector(":popover-open")) return;
    replaceKeepingFocus(list, [section(title, lines(waiting.items, Boolean(waiting.next)), emptyText, button())]);
    waiting = null;
  }
  list.addEventListener("toggle", draw, true);
  function show(answer) {
    error.clear();
    waiting = answer;
    draw();
  }
  function fail(problem) {
    loading.remove();
    error.show(problem);
  }
  return {
    element: h("div", { class: "loaded-list" }, error.box, list, note && h("p", { class: "muted small pad" }, note)),
    end: liveAnswer(path, tables, show, fail).end,
  };
}
