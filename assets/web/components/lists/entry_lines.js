// The lines of short lists: a name with marks, details below it, and buttons at the end.
import { t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { h, icon } from "../dom.js";
import { menu } from "../menu.js";
import { writeButton } from "../write_buttons.js";

/** The parts that are not empty, with a dot between them. */
export const dotted = (...parts) => parts.filter(Boolean).flatMap((part, n) => (n ? [" · ", part] : [part]));

/** A word beside a name. */
export const tag = (text) => h("span", { class: "tag" }, text);

/** A line of a list: `marks` stand beside the name, and `details` below it. */
export const line = (name, marks, details, buttons = []) =>
  h(
    "li",
    { class: "entry-line" },
    h("div", { class: "grow" }, h("p", { class: "name" }, h("b", { class: "strong" }, name), marks), details),
    h("div", { class: "btns" }, buttons),
  );

/** One of the `details` of a line. */
export const detail = (...parts) => h("p", { class: "muted" }, dotted(...parts));

/** A button with a menu of those `items` that the role allows. Each is [key, permission, action, isDangerous]. */
export function moreMenu(name, items) {
  const entries = items
    .filter((item) => item && isAllowed(item[1]))
    .map(([key, , action, danger]) => ({ text: t(key), action, danger }));
  const label = t("more.for", { name });
  const props = { type: "button", class: "btn square compact", "aria-label": label, "data-key": label };
  const button = h("button", props, icon("more"));
  return entries.length ? menu(writeButton(button), label, entries) : [];
}
