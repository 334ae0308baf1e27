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
