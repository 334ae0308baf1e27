// The page of a project: its members, quota, offers, defaults for new VMs, usage and VMs.
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { liveAnswer } from "../../components/live_answer.js";
import { t } from "../../i18n.js";
import { isAllowed, mayList, showProject } from "../../permissions.js";
import { to } from "../../router.js";
import { memberList } from "../access/grants.js";
import { quotaSection } from "../usage/quota.js";
import { usageSection } from "../usage/usage.js";
import { projectDefaults } from "../vm_defaults.js";
import { projectVms } from "./customer_vms.js";
import { offerList } from "./offers.js";
import { PROJECT_TABLES, projectFacts, projectMenu } from "./projects.js";

// In their order. Each takes the project and returns {element, end()}, or false if the user may not read the section.
const SECTIONS = [
  (project) => isAllowed("access.read") && memberList(project),
  (project) => quotaSection({ project: project.id }, project.name),
  (project) => mayList("/v1/offers") && offerList(project),
  projectDefaults,
  (project) => mayList("/v1/usage") && usageSection({ project: project.id }, project.name),
  projectVms,
];

/** The page of the project with this name or ID. */
export function projectPage(reference) {
  const [error, head, summary] = [errorBox(), h("div", { class: "head" }), h("div", {})];
  const title = h("h2", { class: "screen-reader-only" }, t("col.project"));
  const body = h("div", { class: "customer-sections" }, title, error.box, summary);
  let name = reference;
  let sections = null;
  function show(project) {
    error.clear();
    name = project.name;
    showProject(name);
    head.replaceChildren(h("h1", {}, name), h("div", { class: "btns" }, projectMenu(project)));
    summary.replaceChildren(projectFacts(project));
    if (sections) return;
    sections = SECTIONS.map((section) => section(project)).filter(Boolean);
    body.append(...sections.map((section) => section.element));
    dispatchEvent(new Event("crumbs"));
  }
  const answer = liveAnswer(`/v1/projects/${encodeURIComponent(reference)}`, PROJECT_TABLES, show, (problem) => error.show(problem));
  return {
    element: h("div", { class: "page customer" }, head, body),
    crumbs: () => [
      [t("place.projects"), to("projects")],
      [name, ""],
    ],
    end: () => [answer, ...(sections ?? [])].forEach((part) => part.end?.()),
  };
}
