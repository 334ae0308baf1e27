// The log of a node's host, with filters. The node searches it, and the filters are kept in the address.
import { h, icon, shape } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { errorBox } from "../../components/forms/dialog.js";
import { selectInput, smallButton, textInput } from "../../components/forms/fields.js";
import { get } from "../../http.js";
import { dateTime, loadTexts, number, t, timeOfDay } from "../../i18n.js";
import { currentPlace, setQuery } from "../../router.js";

await loadTexts("nodes");

// The first value of each is the default.
const CHOICES = { source: ["all", "girginosvm", "libvirt", "kernel"], severity: ["debug", "warning", "error"] };
const SHAPES = { error: "fault", warning: "attn" };
const TYPING_PAUSE_MS = 300;

const logLine = ({ at, severity, source, unit, text }) =>
  h(
    "li",
    {},
    h("time", { datetime: at, title: dateTime(at) }, timeOfDay(Date.parse(at))),
    h("span", { class: "severity" }, SHAPES[severity] && shape(SHAPES[severity]), t(`nodelog.level.${severity}`)),
    h("span", { class: "clip", title: unit }, unit || t(`nodelog.source.${source}`)),
    h("p", { class: "mono" }, text),
  );

function filterForm(search) {
  const { query } = currentPlace();
  const choice = (name) =>
    selectInput(name, CHOICES[name], (value) => t(`nodelog.${name}.${value}`), {
      value: query.get(name),
      "aria-label": t(`nodelog.${name}`),
    });
  const text = { type: "search", maxlength: 200, value: query.get("text") ?? "" };
  return h(
    "form",
    { class: "log-filters", role: "search", onsubmit: (event) => (event.preventDefault(), search()) },
    h(
      "span",
      { class: "filter-field" },
      icon("search"),
      textInput("text", { ...text, placeholder: t("nodelog.text"), "aria-label": t("nodelog.text") }),
    ),
    choice("source"),
    choice("severity"),
    h("button", { type: "submit", class: "btn compact" }, t("nodelog.refresh")),
  );
}

/** The log of the node with this id: {element, end()}. */
export function nodeLog(id) {
  let [filter, cursor, lastRequest, timer] = [{}, "", 0, 0];
  const error = errorBox();
  const form = filterForm(search);
  const list = h("ol", { class: "node-log", "aria-label": t("tab.log") });
  const status = h("span", { class: "muted", role: "status" });
  const older = smallButton(t("older.load"), () => load(cursor), { hidden: true });
  const element = h("section", {}, form, error.box, list, h("p", { class: "log-end" }, older, status));

  function search() {
    clearTimeout(timer);
    filter = Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, value.trim()]));
    setQuery(Object.fromEntries(Object.entries(filter).map(([name, value]) => [name, value === CHOICES[name]?.[0] ? "" : value])));
    older.hidden = true;
    load("");
  }

  function show({ items, next, searched_to: searchedTo }) {
    list.append(...items.map(logLine));
    [cursor, older.hidden] = [next, !next];
    const count = list.children.length;
    if (next) status.textContent = t("older.searched", { time: dateTime(searchedTo) });
    else status.textContent = count ? t("nodelog.all", { n: number(count) }) : t("nodelog.none");
  }

  async function load(from) {
    const request = (lastRequest += 1);
    const query = new URLSearchParams({ ...filter, cursor: from });
    status.textContent = t("loading");
    const answer = await get(`/v1/nodes/${encodeURIComponent(id)}/log?${query}`).catch((problem) => problem);
    if (request !== lastRequest) return;
    error.clear();
    status.textContent = "";
    if (!from) list.replaceChildren();
    if (answer.code === "system-log-missing") element.replaceChildren(emptyState(t("nodelog.missing"), t("nodelog.missing.say")));
    else if (answer instanceof Error) error.show(answer);
    else show(answer);
  }

  form.addEventListener("input", ({ target }) => {
    clearTimeout(timer);
    timer = setTimeout(search, target.name === "text" ? TYPING_PAUSE_MS : 0);
  });
  search();
  return {
    element,
    end() {
      lastRequest += 1;
      clearTimeout(timer);
    },
  };
}
