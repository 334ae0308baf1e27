// Plans, the named sizes of VMs: their texts, and their page.
import { h } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { editDialog } from "../../components/forms/edit_dialog.js";
import { storedList } from "../../components/lists/stored_list.js";
import { toast } from "../../components/toast.js";
import { mebibytes, number, t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { mayOpenForm } from "../../permissions.js";
import { to } from "../../router.js";
import { reloadSoon } from "../../store.js";
import { changeButton, showFailure } from "./vm_dialog.js";
import { changePlanTraffic } from "./vm_traffic.js";

const orders = lazyModule("pages/usage/order.js");

export const LIMITS = ["disk_iops", "disk_mib_s", "network_mbit_s"];

/** The vCPUs and the memory of a plan or a VM. */
export const sizeText = (row) => `${number(row.vcpu)} vCPU, ${mebibytes(row.memory_mb)}`;

/** The limits that are set, as one text. */
export const limitsText = (limits = {}) =>
  LIMITS.filter((name) => limits[name])
    .map((name) => t(`limit.${name}`, { n: number(limits[name]) }))
    .join(", ");

/** What a chosen plan means besides its size, for the note beside the field. */
export const planNote = (plan) =>
  [t(plan.dedicated ? "vm-plan.dedicated.say" : "vm-plan.shared.say"), limitsText(plan)]
    .filter(Boolean)
    .join(` ${t("group.limits")}: `);

function changePlan(plan) {
  editDialog({
    action: "ChangePlan",
    fixed: { plan: plan.name },
    row: plan,
    fields: ["vcpu", "memory_mb", "disk_gb", ...LIMITS],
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

/** Open the dialog for what a VM has beyond its plan. */
export const changeOrder = (vm) => orders.load().then((module) => module.changeOrder(vm), showFailure);

const changeContents = (plan) => orders.load().then((module) => module.changeContents(plan), showFailure);

/** What a plan states besides its size. */
function contentsTexts({ snapshots = null, backups = null, addresses, locations = [], backup_policies: policies = [] }) {
  const counts = { snapshots, backups, addresses: addresses > 1 ? addresses : null };
  const lists = { locations, policies };
  return [
    ...Object.entries(counts).map(([name, n]) => n !== null && t(`vm-plan.${name}`, { n: number(n) })),
    ...Object.entries(lists).map(([name, list]) => list.length > 0 && t(`vm-plan.${name}`, { names: list.join(", ") })),
  ];
}

function planLine(plan) {
  const disk = plan.disk_gb > 0 && t("vm-plan.disk", { gib: number(plan.disk_gb) });
  return h(
    "li",
    { class: "plan-line" },
    h("b", { class: "strong clip", title: plan.name }, plan.name),
    h(
      "span",
      { class: "grow secondary" },
      [sizeText(plan), disk, plan.dedicated && t("vm-plan.dedicated"), limitsText(plan), ...contentsTexts(plan)]
        .filter(Boolean)
        .join(" · "),
    ),
    changeButton(t("vm-set"), "plan.change", () => changePlan(plan), plan.name),
    changeButton(t("vm-plan.contents"), "plan.change", () => changeContents(plan), plan.name),
    changeButton(t("tab.traffic"), "plan.change", () => changePlanTraffic(plan), plan.name),
    changeButton(t("delete"), "plan.change", () => deletePlan(plan), plan.name),
  );
}

/** The page. */
export function plansPage() {
  const title = t("place.plans");
  const create = { text: t("vm-plan.create"), address: to("plans", "new") };
  const list = storedList({
    kind: "plans",
    title: t("plans.all"),
    lineOf: planLine,
    emptyText: t("vm-plan.none"),
    create,
  });
  const stack = h("div", { class: "stack" }, list.element, h("p", { class: "muted small" }, t("plans.say")));
  const sold = orders.load().then((module) => module.orderList(), showFailure);
  sold.then((part) => part?.element && stack.append(part.element));
  return {
    element: h(
      "div",
      { class: "page" },
      h("div", { class: "head" }, h("h1", { class: "same" }, title)),
      stack,
    ),
    crumbs: () => [[title, ""]],
    create: mayOpenForm(create.address) ? create.address : undefined,
    end() {
      list.end();
      sold.then((part) => part?.end?.());
    },
  };
}
