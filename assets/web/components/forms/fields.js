// Fields and buttons for small forms that are not made from a schema.
import { h, icon } from "../dom.js";

/** A control below its label. */
export const labelled = (label, control) => h("label", { class: "field" }, h("span", {}, label), control);

/** A field for one line of text. */
export const textInput = (name, attributes = {}) =>
  h("input", { class: "input", name, autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes });

/** A choice among `values`, each shown as `textOf(value)`. */
export function selectInput(name, values, textOf, { value: selected, ...attributes } = {}) {
  const options = values.map((value) => h("option", { value, selected: value === selected }, textOf(value)));
  return h("span", { class: "select" }, h("select", { class: "input", name, ...attributes }, options), icon("down"));
}

/** A checkbox before its label. */
export const checkbox = (label, attributes) =>
  h("label", { class: "checkbox" }, h("input", { type: "checkbox", ...attributes }), h("span", {}, label));

/** A small button that submits no form. */
export const smallButton = (text, onclick, attributes = {}) =>
  h("button", { type: "button", class: "btn compact", onclick, ...attributes }, text);

/** Overrides for `form` that put these fields into a group. */
export const inGroup = (group, ...names) => Object.fromEntries(names.map((name) => [name, { "x-form": { group } }]));

// A command line is left as it is, up to the end of its clause. An option may be followed by its value.
const COMMAND_OR_OPTION = /girginosvm [a-z][^;,]*|(?<![\w-])--([a-z][a-z0-9-]*)(?: ([a-z0-9-]+))?/g;

/** A text of the server, in which each option of the command line is replaced by the label of its field in `scope`. */
export function withFieldNames(text, scope) {
  const controls = [...(scope?.querySelectorAll("input[name], select[name], textarea[name]") ?? [])];
  const flagsOf = ({ name, dataset }) => dataset.flags?.split(" ") ?? [name.replaceAll("_", "-")];
  return String(text).replace(COMMAND_OR_OPTION, (whole, flag, word) => {
    const control = controls.find((each) => flagsOf(each).includes(flag));
    const [label] = control?.labels ?? [];
    if (!label) return whole;
    const name = `“${(label.querySelector("span") ?? label).textContent}”`;
    const option = word && [...(control.options ?? [])].find(({ value }) => value === word);
    return option ? `${name}: “${option.text}”` : [name, word].filter(Boolean).join(" ");
  });
}
