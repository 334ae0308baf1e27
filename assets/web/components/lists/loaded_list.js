// A section with a short list that is not in the store.
import { get } from "../../http.js";
import { t } from "../../i18n.js";
import { watchStream } from "../../store.js";
import { replaceKeepingFocus, section } from "../detail_panel.js";
import { h } from "../dom.js";
import { errorBox } from "../forms/dialog.js";

/**
 * The `items` at `path`, loaded again when one of the database's `tables` changes. `lines(items)` and `button()` return
 * elements. Returns {element, end()}.
 */
export function loadedList({ path, tables, title, lines, emptyText, button, note }) {
  const error = errorBox();
  const list = h("div", {}, h("p", { class: "muted" }, t("loading")));
  let [lastRequest, shown] = [0, ""];
  async function load() {
    const request = (lastRequest += 1);
    const answer = await get(path).catch((problem) => problem);
    if (request !== lastRequest) return;
    if (answer instanceof Error) {
      if (!shown) list.replaceChildren();
      return error.show(answer);
    }
    error.clear();
    if (shown === JSON.stringify(answer)) return;
    shown = JSON.stringify(answer);
    replaceKeepingFocus(list, [section(title, lines(answer.items), emptyText, button())]);
  }
  load();
  return {
    element: h("div", { class: "loaded-list" }, error.box, list, h("p", { class: "muted small pad" }, note)),
    end: watchStream((type, data) => type === "change" && data.tables.some((name) => tables.includes(name)) && load()),
  };
}
