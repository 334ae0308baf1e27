// The tab Events of a VM.
import { replaceKeepingFocus } from "../../../components/detail_panel.js";
import { h } from "../../../components/dom.js";
import { smallButton } from "../../../components/forms/fields.js";
import { actorText, eventElement } from "../../../components/server_messages.js";
import { time } from "../../../components/time.js";
import { get } from "../../../http.js";
import { t } from "../../../i18n.js";
import { NEWEST_ROWS } from "../../../store.js";

/** The first pages of the events of a VM: {rows, hasOlder}. */
async function newestEvents(id, pageCount) {
  const query = { filter: `subject_id=${id}`, sort: "-index", limit: NEWEST_ROWS };
  const rows = [];
  let cursor = "";
  for (let page = 0; page < pageCount && (cursor || !page); page += 1) {
    const answer = await get(`/v1/events?${new URLSearchParams({ ...query, ...(cursor && { cursor }) })}`);
    rows.push(...answer.items);
    cursor = answer.next;
  }
  return { rows, hasOlder: Boolean(cursor) };
}

/** The events of a VM; `load()` updates them. */
export function eventsTab(id) {
  const element = h(
    "ul",
    { class: "log", "aria-label": t("tab.events") },
    h("li", {}, h("span", { class: "muted" }, t("loading"))),
  );
  let [pageCount, lastRequest] = [1, 0];
  function loadOlder() {
    pageCount += 1;
    load();
  }
  async function load() {
    const request = (lastRequest += 1);
    try {
      const { rows, hasOlder } = await newestEvents(id, pageCount);
      if (request !== lastRequest) return;
      replaceKeepingFocus(element, [
        ...(rows.length ? rows.map(eventLine) : [h("li", {}, h("span", { class: "muted" }, t("empty.history")))]),
        hasOlder ? h("li", { class: "older" }, smallButton(t("older.load"), loadOlder)) : "",
      ]);
    } catch (problem) {
      element.replaceChildren(h("li", {}, h("p", { class: "err" }, problem.message)));
    }
  }
  load();
  return { element, load };
}

/** An event as a line of the log. */
function eventLine(event) {
  return h(
    "li",
    {},
    time(event.at),
    h(
      "p",
      {},
      h("b", {}, eventElement(event)),
      h("span", { class: "by" }, ` · ${[actorText(event), event.why].filter(Boolean).join(", ")}`),
    ),
  );
}
