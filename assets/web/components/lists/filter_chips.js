// Buttons that filter a list by one property each.
import { t } from "../../i18n.js";
import { h, icon } from "../dom.js";
import { plain } from "../frame/search_words.js";
import { picker } from "./picker.js";
import { compare } from "./table.js";

/** The values of a property in a row, as texts. A property such as the tags has several. */
const valuesOf = (chip, row) => [chip.value(row) ?? []].flat().map((value) => normal(chip, String(value)));
const normal = (chip, text) => (chip.ignoresCase ? plain(text) : text);

/**
 * `chips`: [{id, label, value(row), valueText(value), isRare, ignoresCase}]; a rare one is under "More" until it is used. `rows()`:
 * all rows of the list. `onChange(values)`: called with the user's choice. Returns {element, values, matches(row),
 * set(valueOf)}; `values` has the chosen value of each chip by its id.
 */
export function filterChips(chips, rows, onChange) {
  const values = Object.fromEntries(chips.map(({ id }) => [id, ""]));
  const element = h("div", { class: "chips" });
  const valueText = (chip, value) => chip.valueText?.(value) ?? value;
  const buttons = new Map();
  let chosen = [];

  function choose(chip, value) {
    values[chip.id] = value;
    draw();
    (buttons.get(chip) ?? buttons.get(null)).focus();
    onChange({ [chip.id]: value });
  }

  function chipPicker(chip) {
    const current = values[chip.id];
    const text = current ? `${chip.label}: ${valueText(chip, current)}` : chip.label;
    const attributes = { type: "button", class: current ? "chip on" : "chip" };
    buttons.set(chip, h("button", attributes, icon(current ? "filter" : "plus"), h("span", { class: "clip" }, text)));
    return picker(buttons.get(chip), chip.label, {
      choices: () =>
        [...new Set(rows().flatMap((row) => valuesOf(chip, row)))]
          .filter(Boolean)
          .map((value) => ({
            text: valueText(chip, value),
            isChecked: value === normal(chip, current),
            action: () => choose(chip, value === normal(chip, current) ? "" : value),
          }))
          .sort((a, b) => compare(a.text, b.text)),
      commands: () => (current ? [{ text: t("filter.any"), icon: "x", action: () => choose(chip, "") }] : []),
    });
  }

  function morePicker(others) {
    function open(chip) {
      draw(chip);
      buttons.get(chip).focus();
      buttons.get(chip).click();
    }
    buttons.set(null, h("button", { type: "button", class: "chip" }, icon("plus"), t("filter.more")));
    const choices = () => others.map((chip) => ({ text: chip.label, action: () => open(chip) }));
    return picker(buttons.get(null), t("filter.more"), { choices });
  }

  /** `opened`: a rare chip that is shown although it has no value. */
  function draw(opened = null) {
    chosen = chips.filter(({ id }) => values[id]);
    const others = chips.filter((chip) => chip.isRare && !values[chip.id] && chip !== opened);
    buttons.clear();
    element.replaceChildren(
      ...chips.filter((chip) => !others.includes(chip)).flatMap(chipPicker),
      ...(others.length ? morePicker(others) : []),
    );
  }

  draw();
  return {
    element,
    values,
    matches: (row) => chosen.every((chip) => valuesOf(chip, row).includes(normal(chip, values[chip.id]))),
    /** Take the value of each chip from `valueOf(id)`. */
    set(valueOf) {
      const previous = JSON.stringify(values);
      for (const { id } of chips) values[id] = valueOf(id) ?? "";
      if (JSON.stringify(values) !== previous) draw();
    },
  };
}
