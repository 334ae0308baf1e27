// Asks for a text to type into a console. It needs no permission to read the clipboard.
import { h } from "../components/dom.js";
import { labelled } from "../components/forms/fields.js";
import { dialog, errorBox } from "../components/forms/modal.js";
import { t } from "../i18n.js";

/** `view`: the open console; `note`: what to know about it. */
export function pasteDialog(view, note) {
  const error = errorBox();
  const text = h("textarea", { class: "input mono", rows: 4, spellcheck: "false", autocomplete: "off" });
  function type() {
    try {
      view.type(text.value);
      box.close();
    } catch (problem) {
      error.show(problem);
    }
  }
  const box = dialog(
    t("console.paste.title"),
    [error.box, h("p", {}, note), labelled(t("console.paste.text"), text)],
    [
      h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("cancel")),
      h("button", { type: "button", class: "btn primary", onclick: type }, t("console.paste.do")),
    ],
  );
  box.addEventListener("close", view.focus);
  text.focus();
}
