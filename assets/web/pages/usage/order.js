// What a plan includes besides its size, and what an order adds to a VM: the dialogs, and the list of orders.
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { toast } from "../../components/toast.js";
import { get } from "../../http.js";
import { bytes, loadTexts, number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { reloadSoon } from "../../store.js";
import { showFailure, vmDialog } from "../vm/vm_dialog.js";

await loadTexts("usage");

const GIB = 2 ** 30;
const EXTRAS = ["extra_addresses", "extra_disk_gb", "extra_traffic_gb", "extra_backups"];
const hasValues = (values) => Object.keys(values).length > 0;

/** An emptied number of snapshots or backups gets its default again. */
export function changeContents(plan) {
  const fields = ["snapshots", "backups", "addresses", "locations", "devices"];
  const present = (name) => (Array.isArray(plan[name]) ? plan[name].join("\n") : String(plan[name] ?? ""));
  function adjust(values) {
    const chosen = { snapshots: null, backups: null, locations: [], devices: [], ...values, addresses: values.addresses ?? 1 };
    const changed = fields.filter((name) => String(chosen[name]) !== String(plan[name]));
    const emptied = changed.filter((name) => chosen[name] === null);
    const filled = changed.filter((name) => chosen[name] !== null).map((name) => [name, chosen[name]]);
    return { ...Object.fromEntries(filled), ...(emptied.length && { default: emptied }) };
  }
  const schedule = h("a", { class: "link", href: to("backups", "policies") }, t("contents.schedule"));
  keyedDialog("SetPlanContents", "contents", plan, {
    fixed: { plan: plan.name },
    details: [h("p", {}, schedule)],
    formOptions: {
      only: fields,
      overrides: Object.fromEntries(fields.map((name) => [name, named(`contents-${name}`)])),
      preset: Object.fromEntries(fields.map((name) => [name, present(name)])),
    },
    adjust,
    isReady: hasValues,
    done() {
      reloadSoon("plans", 0);
      toast(t("said.saved", plan));
    },
  });
}

const includedText = ({ included }) =>
  t("order.included", {
    addresses: number(included.addresses),
    snapshots: number(included.snapshots),
    backups: number(included.backups),
    traffic: included.traffic_bytes === null ? t("quota.unlimited") : bytes(included.traffic_bytes),
  });

function orderDialog(order) {
  const current = (name) => [name, { default: order[name], isCurrent: true, "x-form": { hint: `order-${name}` } }];
  const warning = order.outside_location && h("p", { class: "also" }, t("order.outside"));
  const needsTwoSteps = (values) =>
    values.extra_addresses < order.extra_addresses && (values.extra_disk_gb > order.extra_disk_gb || values.grow_disk);
  vmDialog({ id: order.vm, name: order.name }, "SetOrder", "order", {
    details: [h("p", { class: "secondary" }, includedText(order)), warning],
    formOptions: {
      overrides: Object.fromEntries([...EXTRAS, "location"].map(current)),
      consequences: {
        extra_disk_gb: (_, values) => needsTwoSteps(values) && t("order.one-step"),
        extra_traffic_gb: () => order.included.traffic_bytes === null && t("order.no-volume"),
      },
    },
    // An emptied number is 0.
    adjust: (values) => Object.fromEntries(Object.entries(values).map(([name, value]) => [name, value ?? 0])),
    isReady: (values) => hasValues(values) && !needsTwoSteps(values),
  });
}

/** Load the order of a VM, and open the dialog that changes it. */
export const changeOrder = (vm) => get(`/v1/vms/${encodeURIComponent(vm.id)}/order`).then(orderDialog, showFailure);

function orderLine(order) {
  const amount = (name) => (name.endsWith("_gb") ? bytes(order[name] * GIB) : number(order[name]));
  const remark = (name) => (name === "extra_traffic_gb" && order.included.traffic_bytes === null ? ` (${t("order.no-effect")})` : "");
  const remove = () => vmDialog({ id: order.vm, name: order.name }, "RemoveOrder", "order-remove", { danger: true });
  return line(
    h("a", { href: to("machines", order.vm) }, order.name),
    [],
    [detail(order.project, ...EXTRAS.filter((name) => order[name]).map((name) => `${t(`field.${name}`)}: ${amount(name)}${remark(name)}`))],
    moreMenu(order.name, [
      ["vm-set", "vm.change", () => orderDialog(order)],
      ["order-remove", "vm.change", remove, true],
    ]),
  );
}

/** The VMs that have more than their plan. Returns {element, end()}. */
export const orderList = () =>
  loadedList({
    path: "/v1/orders?sort=name&limit=200",
    tables: ["vm_extra", "vm_location", "plan_content"],
    title: t("orders"),
    lines: (rows, hasMore) => [...rows.map(orderLine), ...(hasMore ? [line(t("orders.more"), [], [])] : [])],
    emptyText: t("orders.none"),
  });
