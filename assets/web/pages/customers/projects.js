// Projects: their list, and the dialogs that create, hand over and delete one.
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { placePage } from "../../components/tabbed_pages.js";
import { toast } from "../../components/toast.js";
import { loadTexts, number, t } from "../../i18n.js";
import { isAllowedEverywhere, seesCluster } from "../../permissions.js";
import { currentPlace, go, to } from "../../router.js";
import { editQuota } from "../usage/quota.js";
import { changeButton } from "../vm/vm_dialog.js";
import { createCustomer } from "./new_customer.js";

await loadTexts("customers");

/** The database's tables that the facts of a project come from. */
export const PROJECT_TABLES = ["project", "customer", "vm", "network", "disk_kept", "vm_backup"];

const overrides = () => ({ customer: named("project-customer"), notes: named("customer-notes") });

/** Open the dialog for a new project, which belongs to `customer` if there is one. */
export function createProject(customer = null) {
  const formOptions = { overrides: { ...overrides(), name: named("project-name") } };
  keyedDialog("CreateProject", "project-create", {}, { fixed: customer ? { customer: customer.name } : {}, formOptions });
}

function change(project) {
  const formOptions = { overrides: overrides(), preset: { customer: project.customer, notes: project.notes } };
  const adjust = (values) => ({ customer: values.customer ?? "", notes: values.notes ?? "" });
  keyedDialog("ChangeProject", "project-change", project, { fixed: { project: project.id }, formOptions, adjust });
}

const remove = (project) =>
  keyedDialog("RemoveProject", "project-delete", project, {
    fixed: { project: project.id },
    danger: true,
    done() {
      toast(t("project-delete.said", project));
      if (currentPlace().path[0] === "projects") go(to("projects"));
    },
  });

/** The button with the actions on a project. */
export const projectMenu = (project) =>
  moreMenu(project.name, [
    ["project-change", "project.change", () => change(project)],
    ["quota.change", "quota.change", () => editQuota({ project: project.id }, project.name)],
    ["project-delete", "project.delete", () => remove(project), true],
  ]);

/** A line with the customer of a project, the numbers of its objects, and its notes. */
export function projectFacts(project) {
  const counts = ["vms", "networks", "retained_disks", "backups"]
    .filter((name) => project[name])
    .map((name) => t(`project.count.${name}`, { n: number(project[name]) }));
  const link = project.customer && seesCluster() && h("a", { class: "link", href: to("customers", project.customer_id) }, project.customer);
  return detail(link || project.customer || t("project.no-customer"), ...counts, project.notes);
}

const projectLine = (project) =>
  line(h("a", { href: to("projects", project.name) }, project.name), [], [projectFacts(project)], projectMenu(project));

const buttons = (customer) =>
  h(
    "span",
    { class: "btns" },
    !customer && changeButton(t("customer-create"), "customer.create", createCustomer),
    changeButton(t("project-create"), "project.create", () => createProject(customer)),
  );

/** The section with the projects of a customer, or with all of them. */
export const projectList = (customer) =>
  loadedList({
    path: `/v1/projects?sort=name&limit=1000${customer ? `&customer=${customer.id}` : ""}`,
    tables: PROJECT_TABLES,
    title: t("place.projects"),
    lines: (rows, hasMore) => [...rows.map(projectLine), hasMore ? line(t("customers.more"), [], []) : []].flat(),
    emptyText: t("project.none"),
    button: () => buttons(customer),
  });

/** The page. */
export const projectsPage = () => ({
  ...placePage("projects", () => [projectList()]),
  create: isAllowedEverywhere("project.create") ? () => createProject() : undefined,
});
