// The overview of a user who has only roles in projects: each project with the role and the quota.
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { tag } from "../../components/lists/entry_lines.js";
import { loadTexts, t } from "../../i18n.js";
import { ownAccess } from "../../permissions.js";
import { to } from "../../router.js";
import { quotaSection } from "../usage/quota.js";

await loadTexts("grants");

function projectPart([project, role]) {
  const quota = quotaSection({ project }, project);
  const link = h("a", { class: "btn compact", href: `${to("machines")}?${new URLSearchParams({ project })}` }, t("place.machines"));
  const head = h("div", { class: "section-head with-button" }, h("h2", {}, h("a", { href: to("projects", project) }, project), " ", tag(t(`role.${role}`))), link);
  return { element: h("div", {}, head, quota.element), end: quota.end };
}

/** The page. */
export function ownProjectsPage() {
  const parts = Object.entries(ownAccess().projects).map(projectPart);
  const body = parts.length ? parts.map((part) => part.element) : emptyState(t("own-projects.none"), t("own-projects.none.say"));
  return {
    element: h("div", { class: "page" }, h("div", { class: "head" }, h("h1", {}, t("own-projects"))), h("div", { class: "stack" }, body)),
    crumbs: () => [[t("place.overview"), to("overview")]],
    end: () => parts.forEach((part) => part.end()),
  };
}
