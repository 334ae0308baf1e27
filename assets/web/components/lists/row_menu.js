// The column with a menu for each row. A menu is made when it opens, so that it fits the present state of its row.
import { t } from "../../i18n.js";
import { h, icon } from "../dom.js";
import { menu } from "../menu.js";
import { writeButton } from "../write_buttons.js";

/** `itemsOf(row)`: resolves with the items of `menu`. */
export function rowMenuColumn(itemsOf) {
  const labelOf = (row) => t("row.actions", { name: row.name });

  async function open(button, row) {
    if (button.hasAttribute("aria-expanded")) return; // it is on its way, or the browser closes it
    button.setAttribute("aria-expanded", "false");
    const list = button.closest(".list");
    const items = await itemsOf(row);
    // The row may have been drawn again meanwhile.
    const anchor = list.querySelector(`[data-id="${CSS.escape(row.id)}"] > .k-menu button`);
    if (!items.length || !anchor?.isConnected) return button.removeAttribute("aria-expanded");
    const [, box] = menu(anchor, labelOf(row), items);
    box.classList.add("row-menu");
    box.addEventListener("toggle", (event) => {
      if (event.newState === "open") return;
      box.remove();
      for (const name of ["aria-expanded", "popovertarget"]) anchor.removeAttribute(name);
    });
    // Outside of the table, whose keys move between rows.
    list.append(box);
    anchor.closest("[role=grid]").focus({ preventScroll: true });
    box.showPopover();
  }

  const cell = (row) =>
    !row.isRemoved &&
    writeButton(
      h(
        "button",
        {
          type: "button",
          class: "btn square compact quiet",
          tabindex: "-1",
          "aria-haspopup": "menu",
          "aria-label": labelOf(row),
          onclick: (event) => open(event.currentTarget, row),
        },
        icon("more"),
      ),
    );
  return { key: "menu", label: t("more"), class: "k-menu", cell };
}
