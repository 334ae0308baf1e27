// A section with a short list of the store, and a link to the form that adds to it.
import { number, t } from "../../i18n.js";
import { mayOpenForm } from "../../permissions.js";
import { loadState, rowsOf, watch } from "../../store.js";
import { replaceKeepingFocus } from "../detail_panel.js";
import { h, icon } from "../dom.js";

/** `kind`: the list; `lineOf(row)`: an element; `create`: {text, address}. Returns {element, end()}. */
export function storedList({ kind, title, lineOf, emptyText = "", create }) {
  const [count, body] = [h("span"), h("div")];
  const link =
    mayOpenForm(create.address) &&
    h("a", { class: "btn compact primary", href: create.address }, icon("plus"), create.text);
  const head = h("div", { class: "section-head" }, h("h2", {}, title), count, h("span", { class: "end" }, link));
  let isOutdated = false;

  function content() {
    const { loaded, problem } = loadState(kind);
    if (problem) return h("p", { class: "secondary pad" }, problem.message);
    if (!rowsOf(kind).size) return h("p", { class: "muted pad" }, loaded ? emptyText : t("loading"));
    return h("ul", { class: "lines" }, [...rowsOf(kind).values()].map(lineOf));
  }

  // A change waits while a menu is open, since drawing would close it.
  function draw() {
    isOutdated = Boolean(body.querySelector(":popover-open"));
    if (isOutdated) return;
    count.textContent = loadState(kind).loaded ? number(rowsOf(kind).size) : "";
    replaceKeepingFocus(body, [content()]);
  }

  body.addEventListener("toggle", () => isOutdated && draw(), true);
  draw();
  return { element: h("section", { class: "section stored-list" }, head, body), end: watch(kind, draw) };
}
