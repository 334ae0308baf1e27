// Lets the user choose the columns of a table, and remembers them in this browser.
import { t } from "../../i18n.js";
import { preference } from "../../router.js";
import { h, icon } from "../dom.js";
import { picker } from "./picker.js";

// With these classes, a column gives way in a narrow window.
const PRIORITY = /\bp\d\b/;

/**
 * `columns`: as in `table`; those with `isOptional` are hidden at first. `isVisible(key)`: whether a column can be
 * seen now. `onChange()` is called after each choice. Returns {elements, shown()}. A column that the user has switched
 * on never gives way to others.
 */
export function columnChoice(kind, columns, isVisible, onChange) {
  const name = `columns.${kind}`;
  // Only what differs from the default is stored, so that a new column of a later release appears.
  let choices = readChoices();
  const isShown = (column) => choices[column.key] ?? !column.isOptional;

  function readChoices() {
    const words = (preference(name) ?? "").split(",").filter(Boolean);
    return Object.fromEntries(words.map((word) => [word.replace(/^-/, ""), !word.startsWith("-")]));
  }

  function save(newChoices) {
    choices = newChoices;
    preference(name, String(Object.entries(choices).map(([key, isOn]) => (isOn ? key : `-${key}`))));
    onChange();
  }

  const button = h(
    "button",
    { type: "button", class: "chip column-choice hide-narrow", title: t("columns") },
    icon("settings"),
    h("span", {}, t("columns")),
  );
  return {
    elements: picker(button, t("columns"), {
      staysOpen: true,
      choices: () =>
        columns
          .filter((column) => !column.head)
          .map((column) => ({
            text: column.label,
            isChecked: isVisible(column.key),
            action: () => save({ ...choices, [column.key]: !isVisible(column.key) }),
          })),
      commands: () => [{ text: t("columns.reset"), icon: "reboot", action: () => save({}) }],
    }),
    shown: () =>
      columns
        .filter((column) => column.head || isShown(column))
        .map((column) => (choices[column.key] ? { ...column, class: column.class?.replace(PRIORITY, "") } : column)),
  };
}
