// Who has which role in which project.
import { fact } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { dialog } from "../../components/forms/dialog.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { placePage } from "../../components/tabbed_pages.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { fetchAll, get } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { rowButton } from "../settings_frame.js";
import { whoControl } from "./who_control.js";

await loadTexts("grants");

const SOURCE_TEXTS = { cluster: "grant-explain.from.cluster", project: "grant-explain.from.project" };

const showFailure = (problem) => toast(problem.message, "fault");
const roleText = (role) => t(`role.${role}`);
const roleField = () => named("grant-role", { choices: ["viewer", "operator", "admin"].map((role) => [role, roleText(role)]) });

/** Show what the team of a project can use, and lead to the dialog that offers it more. */
async function showReach({ project, reach, reaches }) {
  const { addOffers } = await import("../customers/offers.js"); // it also loads the names of the kinds
  const facts = Object.entries(reaches).map(([kind, names]) => fact(t(`field.offer-${kind}s`), names.join(", ") || t("grant-reach.nothing")));
  const button = (text, onclick) => h("button", { type: "button", class: "btn", onclick }, text);
  const offer = () => (box.close(), addOffers([project]));
  const box = dialog(
    t("grant-reach.title", { project }),
    [h("dl", { class: "facts" }, facts), h("p", {}, t(reach === "all" ? "grant-reach.all" : "grant-reach.offered"))],
    [button(t("close"), () => box.close()), button(t("offer-add"), offer)],
  );
}

function showGranted(answer) {
  const { who, cluster_role: role, reach } = answer;
  if (role) toast(t("grant.has-more", { who, role: roleText(role) }), "attn");
  else if (!reach) toast(t("grant.said"));
  if (reach) showReach(answer).catch(showFailure);
}

/** Open the dialog that gives a role in a project. `who`, `project`: those that are known already. */
export async function grantRole(who = "", project = "") {
  const projects = await fetchAll("/v1/projects", { sort: "name", fields: "name" }).catch((problem) => void showFailure(problem));
  if (!projects) return;
  const choices = projects.filter(({ name }) => isAllowed("access.change", name)).map(({ name }) => [name, name]);
  if (!choices.length) return toast(t("grant.no-project"), "attn");
  const overrides = { who: named("grant-who", await whoControl(who)), project: named("grant-project", { choices }), role: roleField() };
  keyedDialog("GrantAccess", "grant", {}, { formOptions: { overrides, preset: { who, ...(project && { project }) } }, done: showGranted });
}

const changeGrant = ({ who, project, role }) =>
  keyedDialog("GrantAccess", "grant", {}, {
    title: t("grant-change.title", { who, project }),
    fixed: { who, project },
    formOptions: { overrides: { role: roleField() }, preset: { role } },
    isReady: (values) => values.role !== role,
    done: showGranted,
  });

const revokeGrant = ({ who, project }) =>
  keyedDialog("RevokeAccess", "grant-revoke", { who, project }, {
    fixed: { who, project },
    danger: true,
    done: ({ role }) =>
      role ? toast(t("grant-revoke.left", { who, role: roleText(role) }), "attn") : toast(t("grant-revoke.said")),
  });

function explanationFacts({ state, role, sources, allowed, refused }) {
  const source = (each) => h("div", {}, t(SOURCE_TEXTS[each.scope], { who: each.who, role: roleText(each.role) }));
  return [
    fact(t("field.role"), state === "active" ? roleText(role) : t("grant-explain.inactive")),
    fact(t("grant-explain.sources"), sources.map(source)),
    fact(t("grant-explain.allowed"), allowed.join(", ")),
    fact(t("grant-explain.refused"), refused.join(", ")),
  ];
}

/** All VMs of a project have the same rights, so any of them serves for the question. */
async function explain({ who, project }) {
  const vm = [...rowsOf("vms").values()].find((row) => row.project === project);
  if (!vm) return toast(t("grant-explain.no-vm", { project }), "attn");
  const answer = await get(`/v1/access/explanation?${new URLSearchParams({ who, vm: vm.id })}`).catch((problem) => void showFailure(problem));
  if (!answer) return;
  const close = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"));
  const box = dialog(t("grant-explain.title", { who, project }), [h("dl", { class: "facts" }, explanationFacts(answer))], [close]);
}

const grantLine = (grant, namesProject) =>
  line(
    grant.who,
    namesProject ? h("a", { href: to("projects", grant.project) }, tag(grant.project)) : [],
    detail(roleText(grant.role), t("grant.by", { name: grant.granted_by }), time(grant.granted_at)),
    moreMenu(`${grant.who}, ${grant.project}`, [
      ["grant-explain", "", () => explain(grant)],
      ["user-role", "", () => changeGrant(grant)],
      ["revoke", "", () => revokeGrant(grant), true],
    ]),
  );

/** The section with the members of a project, or with those of all projects. */
export const memberList = (project) =>
  loadedList({
    path: `/v1/access?${new URLSearchParams({ filter: `scope=project${project ? `,project=${project.name}` : ""}`, limit: 1000 })}`,
    tables: ["access_grant"],
    title: t(project ? "grant.members" : "place.access"),
    lines: (grants, hasMore) => [
      ...grants.map((grant) => grantLine(grant, !project)),
      ...(hasMore ? [h("li", { class: "muted" }, t("grant.more"))] : []),
    ],
    emptyText: t(project ? "grant.no-members" : "grant.none"),
    button: () => rowButton(t("grant"), () => grantRole("", project?.name)),
    note: t("grant.note"),
  });

/** The page. */
export const grantsPage = () => placePage("access", () => [memberList()], "access.read");
