// Projects: their list, and the dialogs that create, hand over and delete one.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { number, t } from "../../i18n.js";
import { editQuota } from "../usage/quota.js";
import { changeButton } from "../vm/vm_dialog.js";
import { customersTab } from "./customer_frame.js";

const overrides = () => ({ customer: named("project-customer"), notes: named("customer-notes") });

function create(customer) {
  const formOptions = { overrides: { ...overrides(), name: named("project-name") } };
  keyedDialog("CreateProject", "project-create", {}, { fixed: customer ? { customer: customer.name } : {}, formOptions });
}

function change(project) {
  const formOptions = { overrides: overrides(), preset: { customer: project.customer, notes: project.notes } };
  const adjust = (values) => ({ customer: values.customer ?? "", notes: values.notes ?? "" });
  keyedDialog("ChangeProject", "project-change", project, { fixed: { project: project.id }, formOptions, adjust });
}

function projectLine(project) {
  const counts = ["vms", "networks", "retained_disks", "backups"]
    .filter((name) => project[name])
    .map((name) => t(`project.count.${name}`, { n: number(project[name]) }));
  const remove = () =>
    keyedDialog("RemoveProject", "project-delete", project, { fixed: { project: project.id }, danger: true });
  return line(
    project.name,
    [],
    [detail(project.customer || t("project.no-customer"), ...counts, project.notes)],
    moreMenu(project.name, [
      ["project-change", "project.change", () => change(project)],
      ["quota.change", "quota.change", () => editQuota({ project: project.id }, project.name)],
      ["project-delete", "project.delete", remove, true],
    ]),
  );
}

/** The section with the projects of a customer, or with all of them. */
export const projectList = (customer) =>
  loadedList({
    path: `/v1/projects?sort=name&limit=1000${customer ? `&customer=${customer.id}` : ""}`,
    tables: ["project", "customer", "vm", "network", "disk_kept", "vm_backup"],
    title: t("customers.tab.projects"),
    lines: (rows, hasMore) => [...rows.map(projectLine), hasMore ? line(t("customers.more"), [], []) : []].flat(),
    emptyText: t("project.none"),
    button: () => changeButton(t("project-create"), "project.create", () => create(customer)),
  });

/** The page. */
export const projectsPage = () => customersTab("projects", () => [projectList()]);
