// The tab Graphs of a VM: its load, and below that its traffic and availability.
import { h } from "../../../components/dom.js";
import { graphs } from "../../../components/graphs.js";
import { presentMemory } from "../../../components/vm_size.js";
import { t } from "../../../i18n.js";
import { vmAvailability } from "../../usage/availability.js";
import { showTraffic } from "../../usage/traffic.js";
import { path } from "../vm_actions.js";
import { sectionedTab } from "./sections.js";

function trafficSection(id) {
  const body = h("div", { class: "traffic" }, h("p", { class: "muted" }, t("loading")));
  const head = h("div", { class: "section-head" }, h("h3", {}, t("tab.traffic")));
  return { element: h("section", { class: "section" }, head, body), end: showTraffic(body, id).end };
}

/** `currentVm()`: the VM as it is now. */
export const graphsTab = (id, currentVm) =>
  sectionedTab({
    above: { load: graphs(path({ id }), "h3", () => currentVm() && presentMemory(currentVm())) },
    left: { traffic: trafficSection(id) },
    right: { availability: vmAvailability(id) },
  });
