// The details of a selected row, from a module that is loaded when the first row is opened.
import { t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { detailHeading } from "../detail_panel.js";
import { h } from "../dom.js";
import { modulePlaceholder } from "../module_placeholder.js";

/**
 * A `detailOf` for `masterDetail` that stands in for the export `name` of the module at `path`. `describe(id)`: the
 * title of the list and the name of the row, as {back, title}.
 */
export function lazyDetail(path, name, describe) {
  const module = lazyModule(path);
  return (id, visit) => {
    if (module.exports) return module.exports[name](id, visit);
    let tab = "";
    const { back, title } = describe(id);
    const heading = h("div", { class: "detail-head" }, detailHeading(visit, back, h("span", { class: "clip" }, title)));
    const placeholder = modulePlaceholder(module, heading, () => {
      const { element } = detail;
      Object.assign(detail, module.exports[name](id, visit));
      element.replaceWith(detail.element);
      detail.show(tab);
    });
    const detail = {
      element: h("article", { class: "detail", "aria-label": t("detail") }, placeholder.element),
      name: () => describe(id).title,
      show(nextTab) {
        tab = nextTab;
      },
      end: placeholder.end,
    };
    return detail;
  };
}
