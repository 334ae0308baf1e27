// The tab with the traffic of a VM, and the dialog for that of a plan. Their module is loaded when it is first needed.
import { h } from "../../components/dom.js";
import { t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { showFailure } from "./vm_dialog.js";

const traffic = lazyModule("pages/usage/traffic.js");

/** Returns {element, load(), end()}. The view keeps itself current. */
export function trafficTab(id) {
  const element = h("div", { class: "traffic" }, h("p", { class: "muted" }, t("loading")));
  const view = traffic
    .load()
    .then(({ showTraffic }) => showTraffic(element, id))
    .catch(showFailure);
  return { element, load() {}, end: () => view.then((answer) => answer?.end()) };
}

export const changePlanTraffic = (plan) =>
  traffic
    .load()
    .then(({ changeVolume }) => changeVolume(plan))
    .catch(showFailure);
