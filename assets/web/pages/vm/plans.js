// The page of plans, the named sizes of VMs, with the orders beyond them.
import { h } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { editDialog } from "../../components/forms/edit_dialog.js";
import { storedList } from "../../components/lists/stored_list.js";
import { liveAnswer } from "../../components/live_answer.js";
import { placePage } from "../../components/tabbed_pages.js";
import { toast } from "../../components/toast.js";
import { bytes, number, t } from "../../i18n.js";
import { mayOpenForm } from "../../permissions.js";
import { to } from "../../router.js";
import { reloadSoon } from "../../store.js";
import { changeContents, orderList } from "../usage/order.js";
import { changeVolume } from "../usage/traffic.js";
import { changePlanDefaults, planDefaultsText } from "../vm_defaults.js";
import { LIMITS, limitsText, sizeText } from "./plan_texts.js";
import { changeButton, showFailure } from "./vm_dialog.js";

function changePlan(plan) {
  editDialog({
    action: "ChangePlan",
    fixed: { plan: plan.name },
    row: { ...plan, nested: Boolean(plan.nested) },
    fields: ["vcpu", "memory_mb", "disk_gb", ...LIMITS, "nested"],
    hints: { memory_mb: "plan-memory", disk_gb: "plan-disk" },
    text: t("vm-plan.change.say"),
    // An emptied field is 0, which means no limit.
    adjust: (values) => Object.fromEntries(Object.entries(values).map(([name, value]) => [name, value ?? 0])),
    lists: ["plans"],
  });
}

function deletePlan({ name }) {
  actionDialog({
    action: "RemovePlan",
    fixed: { plan: name },
    title: t("vm-plan.delete.title", { name }),
    text: t("vm-plan.delete.say"),
    button: t("vm-plan.delete.do", { name }),
    danger: true,
    done() {
      reloadSoon("plans", 0);
      toast(t("vm-plan.deleted", { name }));
    },
  }).catch(showFailure);
}

/** What a plan states besides its size. */
function contentsTexts({ snapshots = null, backups = null, addresses, locations = [], devices = [], backup_policies: policies = [] }) {
  const counts = { snapshots, backups, addresses: addresses > 1 ? addresses : null };
  const lists = { devices, locations, policies };
  return [
    ...Object.entries(counts).map(([name, n]) => n !== null && t(`vm-plan.${name}`, { n: number(n) })),
    ...Object.entries(lists).map(([name, list]) => list.length > 0 && t(`vm-plan.${name}`, { names: list.join(", ") })),
  ];
}

/** The monthly traffic of the plans, which is a list of its own. Returns {element(plan), end()}. */
function trafficVolumes() {
  const elements = new Map();
  let volumes = [];
  function fill(element, plan) {
    const volume = volumes.find((each) => each.plan === plan);
    element.textContent = volume ? ` · ${t("vm-plan.traffic", { size: bytes(volume.volume_bytes) })}` : "";
  }
  function show({ items }) {
    volumes = items;
    elements.forEach(fill);
  }
  function element(plan) {
    elements.set(plan, elements.get(plan) ?? h("span", {}));
    fill(elements.get(plan), plan);
    return elements.get(plan);
  }
  return { element, end: liveAnswer("/v1/traffic-volumes?limit=1000", ["traffic_volume"], show, () => {}).end };
}

function planLine(plan, traffic) {
  const disk = plan.disk_gb > 0 && t("vm-plan.disk", { gib: number(plan.disk_gb) });
  const abilities = [plan.dedicated && t("vm-plan.dedicated"), plan.nested && t("vm-plan.nested")];
  return h(
    "li",
    { class: "plan-line" },
    h("b", { class: "strong clip", title: plan.name }, plan.name),
    h(
      "span",
      { class: "grow secondary" },
      [sizeText(plan), disk, ...abilities, limitsText(plan), ...contentsTexts(plan), planDefaultsText(plan)]
        .filter(Boolean)
        .join(" · "),
      traffic.element(plan.name),
    ),
    changeButton(t("vm-set"), "plan.change", () => changePlan(plan), plan.name),
    changeButton(t("vm-plan.contents"), "plan.change", () => changeContents(plan), plan.name),
    changeButton(t("vm-defaults.of-plan"), "plan.change", () => changePlanDefaults(plan), plan.name),
    changeButton(t("tab.traffic"), "plan.change", () => changeVolume(plan).catch(showFailure), plan.name),
    changeButton(t("delete"), "plan.change", () => deletePlan(plan), plan.name),
  );
}

/** The page. */
export function plansPage() {
  const create = { text: t("vm-plan.create"), address: to("plans", "new") };
  const traffic = trafficVolumes();
  const list = storedList({
    kind: "plans",
    title: t("plans.all"),
    lineOf: (plan) => planLine(plan, traffic),
    emptyText: t("vm-plan.none"),
    create,
  });
  const orders = orderList();
  const element = h("div", { class: "stack" }, list.element, h("p", { class: "muted small" }, t("plans.say")), orders.element);
  const end = () => [list, orders, traffic].forEach((part) => part.end());
  return { ...placePage("plans", () => [{ element, end }]), create: mayOpenForm(create.address) ? create.address : undefined };
}
