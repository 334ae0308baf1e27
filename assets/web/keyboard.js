// Keyboard shortcuts that work on every page.
import { h } from "./components/dom.js";
import { dialog } from "./components/forms/dialog.js";
import { openPalette } from "./components/frame/command_palette.js";
import { currentUser } from "./http.js";
import { t } from "./i18n.js";
import { places } from "./navigation.js";
import { go } from "./router.js";

// How long after "g" the key of a page counts.
const GO_MS = 1200;
let goPressedAt = 0;

/** Show all shortcuts; `page`: the page that is open, or null. */
export function showKeyboardHelp(page) {
  const shortcuts = [
    ["/", "keys.search"],
    ["j", "keys.down"],
    ["k", "keys.up"],
    ["Enter", "keys.open"],
    [t("keys.space"), "keys.select"],
    [".", "keys.row-menu"],
    ["Esc", "keys.close"],
    ["Ctrl K", "keys.palette"],
    ...(page?.create ? [["c", "keys.create"]] : []),
    ["?", "keys.help"],
  ];
  const lines = shortcuts.flatMap(([key, text]) => [h("dt", {}, h("kbd", {}, key)), h("dd", {}, t(text))]);
  const pages = places().filter(({ key }) => key).flatMap((entry) => [
    h("dt", {}, h("kbd", {}, "g"), " ", h("kbd", {}, entry.key)),
    h("dd", {}, entry.name),
  ]);
  dialog(t("keys.title"), h("dl", { class: "facts keys" }, lines, pages), []);
}

/** Handle a key press; `page`: the page that is open, or null. */
export function handleKey(event, page) {
  if (!currentUser() || document.querySelector("dialog[open]")) return;
  if ((event.ctrlKey || event.metaKey) && event.key.toLowerCase() === "k") {
    event.preventDefault();
    return openPalette(places());
  }
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  const isTyping = event.target.matches("input, textarea, select");
  if (event.key === "Escape") {
    if (document.querySelector(":popover-open")) return; // the browser closes the menu
    return isTyping ? event.target.blur() : page?.close?.();
  }
  if (isTyping) return;
  if (Date.now() - goPressedAt < GO_MS) {
    goPressedAt = 0;
    const entry = places().find(({ key }) => key === event.key);
    if (entry) {
      event.preventDefault();
      return go(entry.address);
    }
  }
  const actions = {
    "/": () => document.querySelector(".filter-field input")?.focus(),
    j: () => page?.table?.step(1),
    k: () => page?.table?.step(-1),
    g: () => {
      goPressedAt = Date.now();
    },
    "?": () => showKeyboardHelp(page),
    c: () => (typeof page?.create === "string" ? go(page.create) : page?.create?.()), // a form, or a dialog
    Enter: () => !event.target.closest("a, button, summary, [role=grid], [role=tree]") && page?.table?.open(),
  };
  if (!actions[event.key]) return;
  if (event.key !== "Enter") event.preventDefault();
  actions[event.key]();
}
