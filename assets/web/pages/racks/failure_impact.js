// What would fail with a site, a rack or a device: other devices, nodes, the quorum, VMs and customers.
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { h, shape } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { liveAnswer } from "../../components/live_answer.js";
import { number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { nameList, outcomeLines, outcomeNote } from "../ha/outcomes.js";

const TABLES = [
  ...["site", "rack", "device", "cable", "project", "customer"],
  ...["member", "member_vote", "node_away", "node_cordon", "node_reserve", "reserve_policy"],
  ...["vm", "vm_found", "replica", "replica_found", "ha_policy", "ha_vm"],
];

const link = (href, text) => h("a", { class: "link", href }, text);

/** A text with names below it; nothing without names. */
function namesLine(kind, key, names) {
  const text = h("p", {}, t(key, { n: number(names.length) }));
  return names.length > 0 && h("li", {}, shape(kind), h("div", {}, text, nameList(names)));
}

function nodeName(name) {
  const hasPage = [...rowsOf("nodes").values()].some((node) => node.name === name); // a witness has none
  return hasPage ? link(to("nodes", name), name) : h("span", {}, name);
}

function customerName(customer) {
  const counts = { down: customer.vms_down, restarting: customer.vms_restarting };
  const parts = Object.entries(counts).flatMap(([key, n]) => (n ? t(`outage.${key}`, { n: number(n) }) : []));
  return h("span", {}, link(to("customers", customer.id), customer.name), ` (${parts.join(", ")})`);
}

function content(impact) {
  const lost = (loss) =>
    impact.lost_devices.filter((device) => device.loss === loss).map((device) => h("span", {}, device.name));
  const unplaced = impact.nodes_without_place;
  return [
    h(
      "ul",
      { class: "attention-list" },
      namesLine("attn", "dcim.impact.no-power", lost("no-power")),
      namesLine("attn", "dcim.impact.no-network", lost("no-network")),
      impact.nodes.length
        ? [namesLine("fault", "dcim.impact.nodes", impact.nodes.map(nodeName)), outcomeLines(impact)]
        : h("li", {}, shape("ok"), h("p", {}, t("dcim.impact.no-nodes"))),
      namesLine("attn", "dcim.impact.customers", impact.customers.map(customerName)),
      namesLine("unknown", "dcim.impact.unplaced", unplaced.map(nodeName)),
    ),
    h("p", { class: "muted small pad" }, impact.nodes.length > 0 && `${outcomeNote(impact)} `, t("dcim.impact.cables")),
  ];
}

/** The section about the object with this ID. `onAnswer(impact)` gets each answer. Returns {element, end()}. */
export function impactSection(id, name, onAnswer = () => {}) {
  const error = errorBox();
  const title = h("h2", {}, t("failover.if", { node: name }));
  const body = h("div", {}, h("p", { class: "muted pad" }, t("loading")));
  function show(impact) {
    error.clear();
    title.textContent = t("failover.if", { node: impact.name });
    replaceKeepingFocus(body, content(impact));
    onAnswer(impact);
  }
  function fail(problem) {
    body.replaceChildren();
    error.show(problem);
  }
  return {
    element: h("section", { class: "section outcomes" }, h("div", { class: "section-head" }, title), error.box, body),
    end: liveAnswer(`/v1/dcim/impact?target=${encodeURIComponent(id)}`, TABLES, show, fail).end,
  };
}
