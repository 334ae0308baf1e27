// Dialogs. Only an action that destroys something requires typing its name; nothing is confirmed twice.
import { t } from "../../i18n.js";
import { h } from "../dom.js";
import { writeButton } from "../write_buttons.js";
import { equivalentsOf } from "./cli_and_rest.js";
import { dialog, errorBox } from "./modal.js";

export { dialog, errorBox, impactList } from "./modal.js";

// A dialog can lie on top of another one, so each form needs its own ID: a button submits the first form that has it.
let dialogCount = 0;

/**
 * Ask for confirmation, then run `action(form)`. If it throws a Problem, the dialog shows it and stays open. `name`:
 * text that has to be typed first; `nameLabel(name)`: what typing it means. `equivalent`: {line, method, path, body}, the action as a command line and as a
 * REST call, or a function that returns it for the form's values. `showFaults(list)`: shows the faults of a Problem at
 * their fields, and returns whether there were any. `isReady()`: whether there is something to send. `afterwards()` is
 * called when the action has succeeded and the dialog is gone. Returns {box, updateButton()}.
 */
export function confirm({
  title,
  body,
  button,
  danger = false,
  needsQuorum = true,
  action,
  name = "",
  nameLabel = (name) => t("destroy.type", { name }),
  equivalent = null,
  wide = "",
  showFaults = () => false,
  isReady = () => true,
  afterwards = () => {},
}) {
  const error = errorBox();
  let isSending = false;
  const submitButton = h("button", { type: "submit", class: danger ? "btn danger solid" : "btn primary" }, button);
  if (needsQuorum) writeButton(submitButton);
  const cancelButton = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("cancel"));
  const nameInput =
    name &&
    h("input", {
      class: "input",
      id: "typed-name",
      autocomplete: "off",
      spellcheck: "false",
    });
  const label =
    name &&
    h(
      "label",
      { for: "typed-name", class: "small secondary" },
      ...withBoldName(nameLabel("\u0000"), name),
    );
  const form = h("form", { novalidate: true, onsubmit: submit }, error.box, body, label, nameInput);
  const drawEquivalent =
    typeof equivalent === "function"
      ? (fields) => equivalentsOf(equivalent(fields))
      : equivalent && (() => equivalentsOf(equivalent));
  if (drawEquivalent) form.append(drawEquivalent(new FormData(form)));
  if (typeof equivalent === "function") form.addEventListener("input", updateEquivalent);
  form.id = `dialog-form-${(dialogCount += 1)}`;
  submitButton.setAttribute("form", form.id);
  const box = dialog(title, form, [cancelButton, submitButton], { alert: true, wide });
  form.addEventListener("input", updateButton);
  updateButton();
  (nameInput || submitButton).focus();
  function updateButton() {
    submitButton.disabled = isSending || !isReady() || (Boolean(name) && nameInput.value !== name);
  }
  function updateEquivalent() {
    const details = drawEquivalent(new FormData(form));
    details.open = form.lastChild.open;
    form.lastChild.replaceWith(details);
  }
  async function submit(event) {
    event.preventDefault();
    if (submitButton.disabled || submitButton.ariaDisabled === "true") return;
    isSending = true;
    updateButton();
    try {
      await action(new FormData(form));
      box.addEventListener("close", afterwards);
      box.close();
    } catch (problem) {
      if (showFaults(problem.faults ?? [])) error.clear();
      else error.show(problem);
      box.scrollTo(0, 0);
      isSending = false;
      updateButton();
    }
  }
  return { box, updateButton };
}

function withBoldName(text, name) {
  const [before, after = ""] = text.split("\u0000");
  return [before, h("b", { class: "strong" }, name), after];
}
