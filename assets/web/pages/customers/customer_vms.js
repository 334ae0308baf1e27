// The section with the VMs of a customer or project.
import { h } from "../../components/dom.js";
import { detail, line, moreMenu } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { vmState } from "../../components/status.js";
import { t } from "../../i18n.js";
import { to } from "../../router.js";
import { sizeText } from "../vm/plan_texts.js";
import { suspensionMarks } from "./customer_frame.js";
import { vmSuspensionItem } from "./suspension_dialogs.js";

const vmLine = (vm) =>
  line(
    h("a", { href: to("machines", vm.id) }, vm.name),
    suspensionMarks(vm.suspended),
    [detail(vmState(vm)[1], vm.project, sizeText(vm), vm.addresses.join(", "))],
    vm.customer || vm.suspended ? moreMenu(vm.name, [vmSuspensionItem(vm)]) : [],
  );

const listOf = (query, emptyText) =>
  loadedList({
    path: `/v1/vms?${new URLSearchParams(query)}&sort=name&limit=1000`,
    tables: ["vm", "vm_found", "vm_suspension", "project"],
    title: t("place.machines"),
    lines: (vms, hasMore) => [...vms.map(vmLine), hasMore ? line(t("customers.more"), [], []) : []].flat(),
    emptyText,
  });

export const vmList = (customer) => listOf({ customer: customer.id }, t("customer.no-vms"));

export const projectVms = (project) => listOf({ filter: `project=${project.name}` }, t("project.no-vms"));
