// A form made from the JSON schema of an operation: limits, units, references, and a note beside each field.
import { findText, language, mebibytes, number, t, translateMessage } from "../../i18n.js";
import { rowsOf } from "../../store.js";
import { h, icon, shape } from "../dom.js";
import { withFieldNames } from "./fields.js";
import { keyFileInput } from "./file_text.js";

const REFERENCED_LISTS = { image: "images", network: "networks", pool: "pools", node: "nodes", plan: "plans" };
const TEXTAREA_MIN_LENGTH = 1000;
const KEY_FILES = ["ca-cert", "private-key"];

/** Follow `$ref`, and take the only real branch of a union with null. */
function resolveSchema(schema, root) {
  let resolved = schema;
  while (resolved?.$ref) resolved = { ...resolvePointer(root, resolved.$ref), ...withoutReference(resolved) };
  const branches = (resolved?.anyOf ?? []).filter((branch) => branch.type !== "null");
  return branches.length === 1 ? { ...resolveSchema(branches[0], root), ...withoutReference(resolved) } : resolved;
}

const resolvePointer = (root, pointer) =>
  pointer
    .replace(/^#\//, "")
    .split("/")
    .reduce((value, key) => value?.[key], root);
const withoutReference = ({ $ref, anyOf, ...others }) => others;

/** Fields by group, in the order of `groups`; groups that only the schema names come last. */
function groupFields(properties, groups) {
  const members = new Map(groups.map((name) => [name, []]));
  for (const [name, schema] of Object.entries(properties)) {
    const group = schema["x-form"]?.group ?? groups[0];
    if (!members.has(group)) members.set(group, []);
    members.get(group).push([name, schema]);
  }
  return [...members].filter(([, fields]) => fields.length);
}

/**
 * `consequences`: notes by field name: (value, all values) -> text; `placeholders`: likewise, for empty fields.
 * `preset`: initial values by field name; `without`: fields to leave out. `onChange(values)` is called after each
 * change. `overrides`: replaced parts of the schema, by field name. `folded`: groups under "More options".
 * An override can also have `choices`: [[value, text]] for a select, `rows` for a text area, and `describe(row)` for
 * the text after the name of a referenced object. `accepts(row)` limits these objects.
 * `control(attributes, schema)` makes a control of another kind: {element, input, read()}.
 * `labelText` is a label that the catalogue does not have as it is.
 * With `hasAutomatic` and the default "", a boolean has a third choice, which is not sent.
 * With `isSecret`, its value is not repeated below the form. `only`: the fields to show, in their order.
 * `locks(values)`: numbers that follow from other fields, by field name. They are shown, but neither edited nor sent.
 * Returns {element, values(), showErrors(list), focus(), …}.
 */
export function form(
  schema,
  {
    groups,
    consequences = {},
    placeholders = {},
    locks = () => ({}),
    onChange = () => {},
    preset = {},
    without = [],
    only = null,
    overrides = {},
    folded = [],
  },
) {
  const root = schema;
  const allProperties = resolveSchema(schema, root).properties;
  const properties = Object.fromEntries(
    (only ?? Object.keys(allProperties))
      .filter((name) => !without.includes(name))
      .map((name) => [name, { ...resolveSchema(allProperties[name], root), ...overrides[name] }]),
  );
  const required = (resolveSchema(schema, root).required ?? []).filter((name) => !without.includes(name));
  const fields = new Map();
  const typedBeforeLock = new Map();
  const summary = h("div", { class: "form-error", role: "alert", hidden: true });
  const fieldsets = (areFolded) =>
    groupFields(properties, [...groups, ...folded])
      .filter(([group]) => folded.includes(group) === areFolded)
      .map(([group, members]) =>
        h(
          "fieldset",
          {},
          h("legend", {}, findText(`group.${group}`) ?? group),
          members.map(([name, property]) => row(name, property)),
        ),
      );
  const visible = fieldsets(false);
  const hidden = fieldsets(true);
  const more = hidden.length ? h("details", {}, h("summary", {}, t("form.more")), hidden) : null;
  const element = h("div", { class: "form" }, summary, visible, more);

  function row(name, property) {
    const control = controlOf(name, property, required.includes(name), () => {
      if (!checkValue(property, control.read())) clearError(name);
      update();
    });
    control.input.addEventListener("change", () => {
      const detail = checkValue(property, control.read());
      if (detail) showError(name, detail);
    });
    if (name in preset) {
      control.input[typeof preset[name] === "boolean" ? "checked" : "value"] = preset[name];
      control.preferred = preset[name];
    }
    const error = h("p", { class: "err", id: `e-${name}`, hidden: true }, shape("fault"), h("span"));
    const hint = h("p", { class: "description", id: `s-${name}` });
    control.input.setAttribute("aria-describedby", `s-${name} e-${name}`);
    fields.set(name, { ...control, error, say: hint, schema: property });
    const label = control.tick
      ? h("span", { class: "label" })
      : h("label", { for: `f-${name}` }, labelOf(name, property));
    return h("div", { class: "row" }, label, h("div", {}, control.element, error), hint);
  }

  /** An unlocked field gets back what was typed into it. */
  function applyLocks() {
    const locked = locks(readValues());
    for (const [name, field] of fields) {
      if (name in locked) {
        if (!typedBeforeLock.has(name)) typedBeforeLock.set(name, field.input.value);
        field.write(numberText(locked[name], field.schema));
        field.input.disabled = true;
        clearError(name);
      } else if (typedBeforeLock.has(name)) {
        field.write(typedBeforeLock.get(name));
        field.input.disabled = false;
        typedBeforeLock.delete(name);
      }
    }
  }

  function update() {
    applyLocks();
    const values = readValues();
    for (const [name, field] of fields) {
      const consequence = consequences[name]?.(values[name], values);
      field.say.replaceChildren(...[consequence || hintOf(name, field.schema)].flat());
      if (placeholders[name]) field.input.placeholder = placeholders[name](values);
    }
    onChange(values);
  }

  function readValues() {
    return Object.fromEntries([...fields].map(([name, field]) => [name, field.read()]));
  }

  /** The required values, and those that differ from the schema's defaults. */
  function values() {
    return Object.fromEntries(
      [...fields]
        .filter(([name]) => !typedBeforeLock.has(name))
        .map(([name, field]) => [name, field.read()])
        .filter(
          ([name, value]) =>
            required.includes(name) ||
            JSON.stringify(value) !== JSON.stringify(fields.get(name).schema.default ?? emptyValue(value)),
        ),
    );
  }

  /** Show the errors of a refused request at their fields. Returns whether there are any. */
  function showErrors(list) {
    for (const name of fields.keys()) clearError(name);
    for (const { pointer = "", detail, detail_said: message } of list)
      showError(pointer.replace(/^\//, "").split("/")[0], translateMessage(message) ?? detail);
    drawSummary();
    return !summary.hidden;
  }

  /** How many fields have an error, with links to them. */
  function drawSummary() {
    const links = [...fields].filter(([, field]) => !field.error.hidden).map(([name, field]) => linkTo(name, field));
    summary.hidden = !links.length;
    const text = t(links.length === 1 ? "form.one-fault" : "form.faults", { n: links.length });
    summary.replaceChildren(
      shape("fault"),
      h(
        "p",
        {},
        h("b", { class: "strong" }, text),
        " ",
        ...links.flatMap((link, n) => (n ? [", ", link] : [link])),
        ". ",
        t("form.nothing-done"),
      ),
    );
  }

  function showError(name, detail) {
    const field = fields.get(name);
    if (!field) return;
    field.error.lastChild.textContent = withFieldNames(detail, element);
    field.error.hidden = false;
    if (more?.contains(field.input)) more.open = true;
    field.input.setAttribute("aria-invalid", "true");
  }

  function clearError(name) {
    const { error, input } = fields.get(name);
    if (error.hidden) return;
    error.hidden = true;
    input.removeAttribute("aria-invalid");
    if (!summary.hidden) drawSummary();
  }

  function linkTo(name, field) {
    return h(
      "a",
      {
        href: location.hash,
        onclick: (event) => {
          event.preventDefault();
          field.input.focus();
        },
      },
      labelOf(name, field.schema),
    );
  }

  update();
  return {
    element,
    values,
    showErrors,
    readValues,
    schemas: properties,
    update,
    /** Set a field as if the user had typed the value. */
    fill(name, value) {
      const { input } = fields.get(name);
      input.value = value;
      input.dispatchEvent(new Event("input"));
    },
    /** Offer values for a text field: [value, description]. Others can be typed all the same. */
    suggest(name, values) {
      const { input } = fields.get(name);
      const list = h(
        "datalist",
        { id: `v-${name}` },
        values.map(([value, description]) => h("option", { value }, description)),
      );
      input.list?.remove();
      input.after(list);
      input.setAttribute("list", list.id);
    },
    focus: () => fields.values().next().value?.input.focus(),
    refill: () => {
      for (const field of fields.values()) field.refill?.();
      update();
    },
  };
}

const emptyValue = (value) =>
  Array.isArray(value) ? [] : typeof value === "boolean" ? false : typeof value === "number" ? null : "";

/** What is wrong with a value, as far as its schema tells; empty if nothing is, or if there is no value yet. */
function checkValue(schema, value) {
  if (value === null || value === "") return "";
  if (schema.type === "integer") {
    const { minimum = -Infinity, maximum = Infinity } = schema;
    if (!Number.isInteger(value)) return t({ MiB: "check.size", GiB: "check.gib" }[schema["x-unit"]] ?? "check.number");
    if (value >= minimum && value <= maximum) return "";
    const [min, max] = [minimum, maximum].map(schema["x-unit"] === "MiB" ? mebibytes : (bound) => number(bound));
    return t("check.range", { min, max });
  }
  const { pattern = "", minLength = 0, maxLength = Infinity } = schema.items ?? schema;
  const texts = [value].flat().filter((text) => typeof text === "string");
  const rule = ruleOf(schema.items ?? schema);
  if (texts.some((text) => !new RegExp(pattern).test(text))) return rule ? t("check.rule", { rule }) : t("check.text");
  if (texts.some((text) => [...text].length > maxLength)) return t("check.long", { n: number(maxLength) });
  return texts.some((text) => [...text].length < minLength) ? t("check.short", { n: number(minLength) }) : "";
}

/** The pattern of a text in words, as the server has them; empty if it has none. */
const ruleOf = ({ "x-rule": rule }) => (rule ? (findText(`says.${rule.code}`) ?? rule.text) : "");

const asSentence = (text) => text && `${text[0].toLocaleUpperCase(language())}${text.slice(1)}.`;

/** The label of a field. */
const labelOf = (name, schema) =>
  schema.labelText ?? findText(`field.${schema["x-form"]?.label ?? name}`) ?? name.replaceAll("_", " ");

function hintOf(name, schema) {
  // Names follow different rules, so each is described by its own.
  const nameRule = name === "name" && asSentence(ruleOf(schema));
  const text = findText(`hint.${schema["x-form"]?.hint ?? name}`) ?? (nameRule || schema.description) ?? "";
  if (schema.type !== "integer" || schema["x-unit"]) return text;
  const bounds =
    schema.maximum !== undefined && schema.minimum !== undefined ? ` ${schema.minimum}–${schema.maximum}.` : "";
  return text + bounds;
}

function controlOf(name, schema, required, update) {
  const flags = [schema["x-flag"] ?? name.replaceAll("_", "-"), schema["x-file"]].filter(Boolean).join(" ");
  const attributes = { id: `f-${name}`, name, oninput: update, "data-flags": flags, "aria-required": required ? "true" : null };
  if (schema.control) return schema.control(attributes, schema);
  if (schema.choices) return selectControl(attributes, schema, schema.choices);
  if (REFERENCED_LISTS[schema["x-ref"]]) return referenceControl(attributes, schema, REFERENCED_LISTS[schema["x-ref"]]);
  if (schema.enum)
    return selectControl(
      attributes,
      schema,
      schema.enum.map((value) => [value, findText(name === "role" && value === "none" ? "role.none" : `option.${value}`) ?? value]),
    );
  if (schema.hasAutomatic) return automaticControl(attributes, schema);
  if (schema.type === "boolean") return checkboxControl(attributes, name, schema);
  if (schema.type === "integer" || schema.type === "number") return numberControl(attributes, schema);
  if (schema.type === "array") return listControl(attributes, schema);
  if (schema.writeOnly && schema.maxLength < TEXTAREA_MIN_LENGTH) {
    const secret = h("input", { ...attributes, class: "input", type: "password", autocomplete: "new-password" });
    return { element: secret, input: secret, read: () => secret.value };
  }
  const input =
    (schema.maxLength ?? 0) >= TEXTAREA_MIN_LENGTH
      ? h("textarea", { ...attributes, class: "input mono", rows: schema.rows ?? 3, spellcheck: "false" })
      : h("input", { ...attributes, class: "input", autocomplete: "off", spellcheck: "false" });
  input.value = schema.default ?? "";
  const element = KEY_FILES.includes(schema["x-file"]) ? [input, keyFileInput(input)] : input;
  return { element, input, read: () => input.value };
}

function selectControl(attributes, schema, entries) {
  const input = h(
    "select",
    { ...attributes, class: "input" },
    entries.map(([value, text]) => h("option", { value }, text)),
  );
  input.value = schema.default ?? entries[0]?.[0] ?? "";
  return { element: h("span", { class: "select" }, input, icon("down")), input, read: () => input.value };
}

function referenceControl(attributes, schema, kind) {
  const control = selectControl(attributes, schema, []);
  control.refill = () => {
    const value = control.preferred || control.input.value || schema.default;
    const rows = [...rowsOf(kind).values()].filter(
      (row) => (row.state ?? "ready") === "ready" && (!schema.accepts || schema.accepts(row)),
    );
    const texts = rows.map((row) => [
      row.name,
      [row.name, schema.describe?.(row) || row.version || row.cidr || row.path].filter(Boolean).join(" · "),
    ]);
    if (schema.default === "") texts.unshift(["", t(schema["x-form"]?.empty ?? "form.any")]);
    control.input.replaceChildren(...texts.map(([name, text]) => h("option", { value: name }, text)));
    if (rows.some((row) => row.name === value)) control.input.value = value;
    if (control.input.value === control.preferred) control.preferred = "";
    control.input.disabled = !rows.length;
  };
  control.refill();
  return control;
}

function automaticControl(attributes, schema) {
  const texts = { "": t("option.auto"), true: t("option.on"), false: t("option.off") };
  const control = selectControl(attributes, schema, Object.entries(texts));
  return { ...control, read: () => control.input.value && control.input.value === "true" };
}

function checkboxControl(attributes, name, schema) {
  const input = h("input", { ...attributes, type: "checkbox", checked: Boolean(schema.default) });
  return {
    element: h("label", { class: "checkbox" }, input, h("span", {}, labelOf(name, schema))),
    input,
    tick: true,
    read: () => input.checked,
  };
}

const SIZE = /^(\d+(?:[.,]\d+)?)\s*(?:([mgt])(?:i?b)?)?$/i;
const GIB_PER_UNIT = { m: 1 / 1024, g: 1, t: 1024 };

/** A size that is no handy number of GiB keeps its unit: "128 MiB", not 0.125. */
function numberText(value, schema) {
  if (!value || schema["x-unit"] !== "MiB") return value || "";
  return value >= 1024 && value % 512 === 0 ? value / 1024 : `${value} MiB`;
}

/** Sizes can be typed as on the command line: 2, 2.5, 512M, 1 TiB. Without a unit they are GiB. */
function numberControl(attributes, schema) {
  const isSize = ["MiB", "GiB"].includes(schema["x-unit"]);
  const perGib = schema["x-unit"] === "MiB" ? 1024 : 1;
  const unit = schema["x-unit"] && h("span", {}, isSize ? "GiB" : schema["x-unit"]);
  const input = h("input", {
    ...attributes,
    class: "input",
    inputmode: isSize ? null : "numeric",
    autocomplete: "off",
    oninput() {
      showUnit();
      attributes.oninput();
    },
  });
  function showUnit() {
    if (isSize) unit.hidden = /[a-z]/i.test(input.value);
  }
  function write(text) {
    input.value = text;
    showUnit();
  }
  write(numberText(schema.default, schema));
  // An empty field means the default 0. Text that is no number is sent as typed: the server has the error message.
  function read() {
    const text = input.value.trim();
    if (!text) return schema.default === 0 ? 0 : null;
    if (!isSize) return Number.isNaN(Number(text)) ? text : Number(text);
    const [, digits, letter = "g"] = SIZE.exec(text) ?? [];
    if (!digits) return text;
    const size = Number(digits.replace(",", ".")) * GIB_PER_UNIT[letter.toLowerCase()] * perGib;
    return perGib > 1 ? Math.round(size) : size;
  }
  return { element: h("span", { class: "unit short" }, input, unit), input, read, write };
}

function listControl(attributes, schema) {
  const input = h("textarea", { ...attributes, class: "input mono", rows: 2, spellcheck: "false" });
  input.value = (schema.default ?? []).join("\n");
  return {
    element: input,
    input,
    read: () =>
      input.value
        .split("\n")
        .map((line) => line.trim())
        .filter(Boolean),
  };
}
