// Forms and their dialogs. An error stands at its field if the server names one, and otherwise above the form.
import { serverText } from "../http.js";
import { t } from "../i18n.js";
import { h, shape } from "./dom.js";
import { textInput } from "./forms/fields.js";
import { dialog, errorBox } from "./forms/modal.js";
import { button } from "./parts.js";

let idCount = 0;
const newId = () => `form-part-${(idCount += 1)}`;

/** A control below its label, with an explanation and the place for its error. */
export function field(label, element, help = "") {
  const control = element.querySelector("select") ?? element;
  const notes = h("div", { id: newId(), class: "field-notes" }, help && h("p", {}, help));
  control.id = newId();
  control.setAttribute("aria-describedby", notes.id);
  return h("div", { class: "field" }, h("label", { for: control.id }, label), element, notes);
}

/** A field for one line that must be filled in, unless `attributes` say otherwise. */
export const textField = (label, name, attributes = {}, help = "") =>
  field(label, textInput(name, { required: true, ...attributes }), help);

/** A field for a password. `kind`: "current" or "new". */
export const passwordField = (label, name, kind, help = "") =>
  textField(label, name, { type: "password", autocomplete: `${kind}-password` }, help);

/** A field for several lines of code, such as SSH keys. */
export function codeField(label, name, attributes = {}, help = "") {
  const plain = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  return field(label, h("textarea", { class: "input mono", name, rows: 3, ...plain, ...attributes }), help);
}

/** The field for the name of a new VM, network or snapshot. */
export const nameField = (attributes = {}, help = t("name.rule")) =>
  textField(t("name"), "name", { pattern: "[a-z0-9]([a-z0-9\\-]*[a-z0-9])?", maxlength: 63, ...attributes }, help);

/** Radio buttons as tiles. `options`: {value, title, text, obstacle}; one with an obstacle cannot be chosen. */
export function choices(legend, name, options, selected = options.find((option) => !option.obstacle)?.value) {
  const tile = ({ value, title, text, obstacle }) =>
    h(
      "label",
      { class: "checkbox choice" },
      h("input", { type: "radio", name, value, checked: value === selected, disabled: Boolean(obstacle), required: true }),
      h("span", {}, h("b", {}, title), text && h("span", {}, text), obstacle && h("em", {}, obstacle)),
    );
  const notes = h("div", { class: "field-notes" });
  return h("fieldset", { class: "field" }, h("legend", {}, legend), h("div", { class: "choices" }, options.map(tile)), notes);
}

/** An error that the page itself has found in a field. */
export const fieldProblem = (name, detail) => ({ message: detail, faults: [{ pointer: `/${name}`, detail }] });

function validityText({ validity, type, dataset }) {
  if (validity.valueMissing) return t(type === "radio" ? "invalid.choose" : "invalid.missing");
  return dataset.invalid ?? t("invalid.form");
}

function markFault(control, text) {
  control.setAttribute("aria-invalid", "true");
  control.closest(".field").lastChild.append(h("p", { class: "err", role: "alert" }, shape("fault"), text));
}

/** Show the faults at their fields. Returns whether each has one. */
function showFaults(element, faults) {
  const controlOf = ({ pointer = "" }) =>
    pointer
      .split("/")
      .map((name) => element.querySelector(`.field [name="${CSS.escape(name)}"]`))
      .findLast(Boolean);
  const placed = faults.filter(controlOf);
  for (const fault of placed) markFault(controlOf(fault), serverText(fault.detail_said, fault.detail));
  element.querySelector("[aria-invalid]")?.focus();
  return faults.length > 0 && placed.length === faults.length;
}

/** A form that calls `action(values)`, once at a time, and shows what it throws. */
export function form(action, ...content) {
  const error = errorBox();
  const element = h("form", { id: newId(), novalidate: true, onsubmit: submit }, error.box, content);
  async function submit(event) {
    event.preventDefault();
    if (element.ariaBusy) return;
    error.clear();
    for (const note of element.querySelectorAll(".err")) note.remove();
    for (const control of element.querySelectorAll("[aria-invalid]")) control.removeAttribute("aria-invalid");
    const invalid = new Map([...element.querySelectorAll(":invalid[name]")].map((control) => [control.name, control]));
    const faults = [...invalid].map(([name, control]) => ({ pointer: name, detail: validityText(control) }));
    if (showFaults(element, faults)) return;
    element.ariaBusy = "true";
    try {
      await action(Object.fromEntries(new FormData(element)));
    } catch (problem) {
      if (showFaults(element, problem.faults ?? [])) return;
      const isNew = (text) => !problem.message.includes(text.slice(1)); // the first letter may be a capital
      const others = (problem.faults ?? []).map((fault) => serverText(fault.detail_said, fault.detail)).filter(isNew);
      error.show({ message: problem.message, hint: problem.hint || others.join("; ") });
      error.box.scrollIntoView({ block: "center" });
    } finally {
      element.ariaBusy = null;
    }
  }
  return element;
}

/** The button that sends its form. */
export const submitButton = (text, style = "primary") => h("button", { type: "submit", class: `btn ${style}` }, text);

/**
 * A dialog that stays open until `action(values)` has succeeded; `afterwards(result)` follows. `loses`: what the action
 * destroys. `name`: what has to be typed first.
 */
export function formDialog({ title, text = "", loses = "", fields = [], submit, name = "", action, afterwards }) {
  async function run({ typed, ...values }) {
    // The keyboard of a phone adds blanks and capital letters.
    if (name && typed.trim().toLowerCase() !== name.toLowerCase()) throw fieldProblem("typed", t("invalid.typed", { name }));
    const result = await action(values);
    box.close();
    afterwards?.(result);
  }
  const body = form(
    run,
    text && h("p", {}, text),
    loses && h("p", { class: "loses" }, shape("attn"), loses),
    fields,
    name && textField(t("type-name", { name }), "typed"),
  );
  const sendButton = submitButton(submit, loses ? "danger solid" : "primary");
  sendButton.setAttribute("form", body.id);
  const box = dialog(title, body, [button(t("cancel"), () => box.close()), sendButton], { alert: Boolean(loses) });
  return box;
}
