// A menu of choices that is filled when it opens, because its values may come from 10,000 rows.
import { number, t } from "../../i18n.js";
import { h, icon } from "../dom.js";
import { menu } from "../menu.js";

const SEARCH_FROM = 13;
const MAX_CHOICES = 50;

/**
 * `choices()`: [{text, isChecked, action}]. `commands()`: [{text, icon, action}], below them. With `staysOpen`, several
 * choices can be made in a row. Many choices get a search field. Returns [button, menu].
 */
export function picker(button, label, { choices, commands = () => [], staysOpen = false }) {
  const [, box] = menu(button, label, []);
  const list = h("div", { role: "menu", "aria-label": label });
  const rest = h("p", { class: "muted" });
  const search = h("input", {
    class: "input",
    type: "search",
    placeholder: t("filter"),
    "aria-label": `${label}: ${t("filter")}`,
    oninput: draw,
    onkeydown: (event) => event.key === "Enter" && list.querySelector("[aria-checked]")?.click(),
  });
  let all = [];
  box.setAttribute("role", "group");
  box.classList.add("picker");
  box.addEventListener("beforetoggle", (event) => {
    if (event.newState !== "open") return box.replaceChildren();
    all = choices();
    search.value = "";
    box.replaceChildren(!staysOpen && all.length >= SEARCH_FROM ? search : "", list, rest);
    draw();
  });
  box.addEventListener("toggle", () => search.isConnected && search.focus());

  function choose({ action }, n) {
    if (!staysOpen) box.hidePopover();
    action();
    if (!staysOpen) return;
    all = choices();
    draw();
    list.querySelectorAll("button")[n]?.focus();
  }

  const entry = (item, n) =>
    h(
      "button",
      {
        type: "button",
        role: item.isChecked === undefined ? "menuitem" : "menuitemcheckbox",
        "aria-checked": item.isChecked === undefined ? null : String(item.isChecked),
        onclick: () => choose(item, n),
      },
      item.icon || item.isChecked ? icon(item.icon ?? "check") : h("span", { class: "blank" }),
      h("span", { class: "clip" }, item.text),
    );

  function draw() {
    const word = search.value.trim().toLowerCase();
    const found = all.filter((choice) => choice.text.toLowerCase().includes(word));
    const shown = found.slice(0, MAX_CHOICES);
    const entries = [...shown, ...commands()].map(entry);
    if (shown.length && entries.length > shown.length) entries.splice(shown.length, 0, h("hr"));
    list.replaceChildren(...entries);
    list.hidden = !entries.length;
    const hiddenCount = found.length - shown.length;
    if (!found.length) rest.textContent = t("empty.filter");
    else rest.textContent = hiddenCount ? t("squares.more", { n: number(hiddenCount) }) : "";
  }

  return [button, box];
}
