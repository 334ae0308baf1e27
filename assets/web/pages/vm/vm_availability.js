// The tab with the availability of a VM. Its module is loaded when it is first needed.
import { h } from "../../components/dom.js";
import { t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { showFailure } from "./vm_dialog.js";

const availability = lazyModule("pages/usage/availability.js");

/** Returns {element}. */
export function availabilityTab(id) {
  const element = h("div", {}, h("p", { class: "muted" }, t("loading")));
  availability
    .load()
    .then(({ vmAvailability }) => element.replaceChildren(vmAvailability(id).element))
    .catch(showFailure);
  return { element };
}
