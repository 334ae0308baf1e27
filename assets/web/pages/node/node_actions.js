// Actions on a node: cordon, maintenance, drain, leader preference, failure domain, and leaving the cluster.
import { centerOf, isSingleNode, memberOf, refreshCluster } from "../../cluster_state.js";
import { h, icon } from "../../components/dom.js";
import { quote } from "../../components/forms/cli_and_rest.js";
import { confirm, impactList } from "../../components/forms/dialog.js";
import { vmsOn } from "../../components/lists/vm_groups.js";
import { toast } from "../../components/toast.js";
import { headerText, newKey, send } from "../../http.js";
import { number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { go, to } from "../../router.js";
import { reloadSoon, rowsOf } from "../../store.js";
import { demoteCenter, promoteCenter, removeMember } from "../cluster/member_actions.js";
import { evacuationPlan } from "./evacuation_plan.js";
import { overcommitMemory } from "./overcommit.js";

const MAX_NAMES = 5;

/** "web, db and 3 more stay", or that there are no VMs. */
function remainingVmsText(node) {
  const vms = vmsOn(node);
  const names = vms
    .slice(0, MAX_NAMES)
    .map((vm) => vm.name)
    .join(", ");
  const hiddenCount = vms.length - MAX_NAMES;
  if (!vms.length) return t("tend.none", { name: node.name });
  return t(vms.length === 1 ? "tend.stays.one" : "tend.stays", {
    names: hiddenCount > 0 ? t("tend.more", { names, n: number(hiddenCount) }) : names,
  });
}

const whyField = () =>
  h(
    "label",
    { class: "field" },
    h("span", {}, t("why")),
    h("input", { class: "input", name: "why", maxlength: "200", autocomplete: "off", placeholder: t("why.hint") }),
  );
const whyOption = (form) => (headerText(form.get("why") ?? "") ? ` --why ${quote(headerText(form.get("why")))}` : "");

/**
 * Ask for confirmation, then send the command. `key`: prefix of the texts; `method`, `path`, `line`: the command;
 * `body(form)`: what is sent; `notes`, `fields`: further content of the dialog. `plan`: what happens to the VMs; the
 * page that shows it opens afterwards.
 */
function confirmAction(
  node,
  key,
  { method = "POST", path, line, body = () => ({}), notes = [], fields = [], danger = false, plan = null },
) {
  confirm({
    title: t(`${key}.title`, { name: node.name }),
    button: t(`${key}.do`, { name: node.name }),
    danger,
    equivalent: (form) => ({
      line: `girginosvm ${typeof line === "function" ? line(form) : line}${whyOption(form)}`,
      method,
      path,
      body: body(form),
    }),
    body: [
      h("p", {}, t(`${key}.say`, { name: node.name })),
      plan?.element,
      ...notes.filter(Boolean).map((text) => h("p", { class: "also" }, text)),
      ...fields,
      whyField(),
    ],
    async action(form) {
      await send(method, path, body(form), newKey(), form.get("why") ?? "");
      refreshCluster(true);
      reloadSoon("nodes", 0);
      toast(t(`${key}.said`, { name: node.name }));
      if (plan?.concernsVms()) go(to("nodes", node.name, "evacuation"));
    },
  });
}

const nodePath = (node, action) => `/v1/nodes/${encodeURIComponent(node.id)}/${action}`;
export const hasCordon = (node, holder) => (node.cordons ?? []).some((cordon) => cordon.holder === holder);

/** Whether the node was cordoned so that its host can be switched off. */
export const isEvacuated = (node) => hasCordon(node, "maintenance") || hasCordon(node, "drain");

// What else keeps the node cordoned afterwards.
function otherCordonsText(node, exceptHolder) {
  const holders = (node.cordons ?? [])
    .filter((cordon) => cordon.holder !== exceptHolder)
    .map((cordon) => t(`holder.${cordon.holder}`));
  return holders.length ? t("tend.still", { name: node.name, by: holders.join(", ") }) : "";
}

/** The same at the end of a maintenance, whose VMs return only to a node that gets new ones. */
function returnLaterText(node, exceptHolder) {
  const text = otherCordonsText(node, exceptHolder);
  return text && `${text} ${t("tend.still.vms")}`;
}

/** Place no new VMs on the node. */
export const cordon = (node) =>
  confirmAction(node, "cordon", {
    path: nodePath(node, "cordon"),
    line: `node cordon ${node.name}`,
    notes: [remainingVmsText(node)],
  });
/** Allow new VMs again. */
const uncordon = (node) =>
  confirmAction(node, "uncordon", {
    path: nodePath(node, "uncordon"),
    line: `node uncordon ${node.name}`,
    notes: [otherCordonsText(node, "person")],
  });
/** Start maintenance of the node's host. */
export const startMaintenance = (node) =>
  confirmAction(node, "maintain", {
    path: nodePath(node, "maintenance"),
    line: `node maintenance on ${node.name}`,
    plan: evacuationPlan(node),
  });
/** End maintenance. */
export const endMaintenance = (node) =>
  confirmAction(node, "maintained", {
    method: "DELETE",
    path: nodePath(node, "maintenance"),
    line: `node maintenance off ${node.name}`,
    plan: evacuationPlan(node, { ends: true }),
    notes: [returnLaterText(node, "maintenance")],
  });
/** Move the vote and the leader role to other nodes. */
export const drain = (node) =>
  confirmAction(node, "drain", {
    path: "/v1/membership/drain",
    line: `membership drain --node ${node.name}`,
    body: () => ({ node: node.name }),
    plan: evacuationPlan(node),
  });
/** Let the node vote and lead again. */
export const undrain = (node) =>
  confirmAction(node, "undrain", {
    path: "/v1/membership/undrain",
    line: `membership undrain --node ${node.name}`,
    body: () => ({ node: node.name }),
    plan: evacuationPlan(node, { ends: true }),
    notes: [returnLaterText(node, "drain")],
  });

/** Set whether the node is preferred as leader. */
function setLeaderPreference(node) {
  const currentOrder = memberOf(node.id)?.order ?? "any";
  const field = h(
    "label",
    { class: "field" },
    h("span", {}, t("lead.order")),
    h(
      "span",
      { class: "select" },
      h(
        "select",
        { class: "input", name: "order" },
        ["first", "any", "last"].map((order) =>
          h("option", { value: order, selected: order === currentOrder }, t(`lead.${order}`)),
        ),
      ),
      icon("down"),
    ),
  );
  confirmAction(node, "lead", {
    path: "/v1/membership/lead",
    line: (form) => `membership lead --node ${node.name} --order ${form.get("order")}`,
    body: (form) => ({ node: node.name, order: form.get("order") }),
    fields: [field],
  });
}

/** Set what fails together with the node. */
function setFailureDomain(node) {
  const domains = [...new Set([...rowsOf("nodes").values()].map((node) => node.domain).filter(Boolean))].sort();
  const field = h(
    "label",
    { class: "field" },
    h("span", {}, t("fact.domain")),
    h("input", {
      class: "input mono",
      name: "domain",
      value: node.domain ?? "",
      maxlength: "63",
      autocomplete: "off",
      spellcheck: "false",
      list: "domains",
    }),
    h(
      "datalist",
      { id: "domains" },
      domains.map((domain) => h("option", { value: domain })),
    ),
  );
  confirmAction(node, "locate", {
    path: nodePath(node, "domain"),
    line: (form) => `node domain ${node.name} --domain ${quote(form.get("domain")) || "''"}`,
    body: (form) => ({ domain: form.get("domain").trim() }),
    fields: [field],
  });
}

/** Remove this node from its cluster; it becomes a cluster of its own. */
export function leaveCluster(member) {
  const path = "/v1/membership/leave";
  const body = { confirm: true };
  const vms = vmsOn(member);
  confirm({
    title: t("leave.title", { name: member.name }),
    name: member.name,
    danger: true,
    button: t("leave.do", { name: member.name }),
    equivalent: { line: "girginosvm membership leave --confirm", method: "POST", path, body },
    body: [
      h("p", {}, t("leave.say")),
      impactList([
        ["nodes", member.name, t("leave.member"), t("leave.alone")],
        ["events", t("leave.known"), "", t("leave.archived"), true],
        ["key", t("leave.people"), "", t("leave.archived"), true],
      ]),
      vms.length > 0 && h("p", { class: "note" }, t("leave.refused", { n: number(vms.length) })),
    ],
    async action() {
      await send("POST", path, body);
      toast(t("leave.said", { name: member.name }), "work");
    },
  });
}

/**
 * All actions that are possible on a node now and allowed for the user: {text, icon, action, danger}, the most common
 * first.
 */
export function nodeActions(node) {
  const member = memberOf(node.id);
  const center = centerOf(node.id);
  const cordoned = hasCordon(node, "person");
  return [
    isAllowed("node.cordon") &&
      (cordoned
        ? { text: t("uncordon"), icon: "check", action: () => uncordon(node) }
        : { text: t("cordon"), icon: "x", action: () => cordon(node) }),
    isAllowed("node.maintain") &&
      (hasCordon(node, "maintenance")
        ? { text: t("maintained"), icon: "check", action: () => endMaintenance(node) }
        : { text: t("maintain"), icon: "settings", action: () => startMaintenance(node) }),
    isAllowed("membership.drain") &&
      member &&
      !isSingleNode() &&
      (member.drained
        ? { text: t("undrain"), icon: "check", action: () => undrain(node) }
        : { text: t("drain"), icon: "down", action: () => drain(node) }),
    isAllowed("membership.lead") &&
      member &&
      !isSingleNode() && { text: t("lead"), icon: "cluster", action: () => setLeaderPreference(node) },
    isAllowed("node.locate") && { text: t("locate"), icon: "nodes", action: () => setFailureDomain(node) },
    isAllowed("overcommit.set") && { text: t("overcommit"), icon: "settings", action: () => overcommitMemory(node) },
    ...(member ? centerActions(member, center) : []),
  ].filter(Boolean);
}

/** Actions on a member: center and removal. */
export function centerActions(member, center) {
  return [
    isAllowed("center.promote") &&
      member.state === "member" &&
      !member.witness && { text: t("center.promote"), icon: "overview", action: () => promoteCenter(member, center) },
    isAllowed("center.demote") &&
      center && { text: t("center.demote"), icon: "x", action: () => demoteCenter(member, center) },
    isAllowed("membership.remove") &&
      !isSingleNode() && { text: t("member.remove"), icon: "x", danger: true, action: () => removeMember(member) },
  ].filter(Boolean);
}
