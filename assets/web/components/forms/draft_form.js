// A form for firewall rules. It follows the stored rules until the user edits them, and then keeps the edits.
import { t } from "../../i18n.js";
import { h } from "../dom.js";
import { statusNote } from "../status_note.js";
import { writeButton } from "../write_buttons.js";
import { errorBox } from "./dialog.js";
import { smallButton } from "./fields.js";

const isEqual = (a, b) => JSON.stringify(a) === JSON.stringify(b);

/**
 * `makeEditor(onChange)` returns {element, read(), show(value), showErrors(faults)}. `save(value, revision)` gets the
 * revision on which the edits are based. `reload()` has to call `update(value, revision)` with what is stored.
 * `options`: elements above the buttons. Returns {element, update}.
 */
export function draftForm({ makeEditor, save, reload, options = [] }) {
  let base = null; // {value, revision}, as the edits began
  let stored = null;
  let isSaving = false;
  const editor = makeEditor(drawState);
  const error = errorBox();
  const conflict = statusNote("attn", t("draft.conflict"), t("draft.conflict.say"), smallButton(t("draft.keep"), keep));
  const status = h("span", { class: "muted small", role: "status" });
  const discardButton = smallButton(t("draft.discard"), discard);
  const saveButton = h("button", { type: "submit", class: "btn compact primary" }, t("draft.save"));
  const element = h(
    "form",
    { class: "rule-form", novalidate: true, onsubmit: submit },
    editor.element,
    writeButton(saveButton, "firewall.change") && [
      options,
      conflict,
      error.box,
      h("div", { class: "btns" }, saveButton, discardButton, status),
    ],
  );
  conflict.setAttribute("role", "alert");
  const isEdited = () => base !== null && !isEqual(editor.read(), base.value);

  function drawState() {
    conflict.hidden = isSaving || base === stored;
    saveButton.disabled = isSaving || !isEdited() || base !== stored;
    discardButton.hidden = !isEdited() && conflict.hidden;
    status.textContent = isEdited() ? t("draft.unsaved") : "";
  }

  function keep() {
    base = stored;
    error.clear();
    drawState();
  }

  function discard() {
    editor.show(stored.value);
    keep();
  }

  async function submit(event) {
    event.preventDefault();
    const value = editor.read();
    isSaving = true;
    error.clear();
    drawState();
    try {
      await save(value, base.revision);
      base = { value }; // no longer an edit, so the stored rules replace it
    } catch (problem) {
      if (!editor.showErrors(problem.faults)) error.show(problem);
    }
    await reload();
    isSaving = false;
    drawState();
  }

  function update(value, revision) {
    stored = { value, revision };
    if (base && isEqual(value, base.value)) base = stored;
    else if (!isEdited()) discard();
    drawState();
  }

  return { element, update };
}
