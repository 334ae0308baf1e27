// One step of the wizard for imports.
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { writeButton } from "../../components/write_buttons.js";

/** A form whose fields are locked while `action(status)` runs. `texts()`: those of its button and its status. */
export function step({ title, content, leave, texts, action, showErrors }) {
  const error = errorBox();
  const status = h("p", { class: "description", role: "status" });
  const button = writeButton(h("button", { type: "submit", class: "btn primary" }));
  const fields = h("fieldset", {}, content);
  const element = h(
    "form",
    { novalidate: true, onsubmit: submit },
    h("div", { class: "section-head" }, h("h2", { tabindex: "-1" }, title)),
    error.box,
    fields,
    h("div", { class: "form-foot" }, status, h("div", { class: "btns" }, leave, button)),
  );

  function update() {
    [button.textContent, status.textContent = ""] = texts();
  }

  async function submit(event) {
    event.preventDefault();
    if (button.disabled) return;
    error.clear();
    showErrors([]);
    button.disabled = fields.disabled = true;
    try {
      await action(status);
    } catch (problem) {
      if (!showErrors(problem.faults ?? [])) error.show(problem);
      element.querySelector("[role=alert]:not([hidden])")?.scrollIntoView({ block: "center" });
    }
    button.disabled = fields.disabled = false;
    button.focus({ preventScroll: true });
    update();
  }

  update();
  return { element, update };
}
