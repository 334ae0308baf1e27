// Actions on a node: cordon, maintenance, drain, leader preference, failure domain, and leaving the cluster.
import { centerOf, isSingleNode, memberOf, refreshCluster } from "../../cluster_state.js";
import { h, icon } from "../../components/dom.js";
import { quote } from "../../components/forms/cli_and_rest.js";
import { confirm, impactList } from "../../components/forms/dialog.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { vmsOn } from "../../components/lists/vm_groups.js";
import { toast } from "../../components/toast.js";
import { headerText, newKey, send } from "../../http.js";
import { loadTexts, number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { go, to } from "../../router.js";
import { reloadSoon, rowsOf } from "../../store.js";
import { demoteCenter, promoteCenter, removeMember } from "../cluster/member_actions.js";
import { hostActions } from "../hosts/run_dialogs.js";
import { canRecover, recoverNode } from "../incident/recovery.js";
import { evacuationPlan } from "./evacuation_plan.js";
import { overcommitMemory } from "./overcommit.js";

await loadTexts("nodes");

const MAX_NAMES = 5;
const HOST_ICONS = { "host-upgrade.one": "updates", "host-reboot": "reboot", "host-poweroff": "power" };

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
 * The options of `confirm` that send a command. `commandOf(form)`: {key, method, path, line, body(form), plan}. `key`:
 * prefix of the texts. `plan`: what happens to the VMs; the page that shows it opens afterwards.
 */
function sending(node, commandOf) {
  const read = (form) => ({ method: "POST", body: () => ({}), ...commandOf(form) });
  return {
    equivalent(form) {
      const { method, path, line, body } = read(form);
      return { line: `girginosvm ${typeof line === "function" ? line(form) : line}${whyOption(form)}`, method, path, body: body(form) };
    },
    async action(form) {
      const { key, method, path, body, plan } = read(form);
      await send(method, path, body(form), newKey(), form.get("why") ?? "");
      refreshCluster(true);
      reloadSoon("nodes", 0);
      toast(t(`${key}.said`, { name: node.name }));
      if (plan?.concernsVms()) go(to("nodes", node.name, "evacuation"));
    },
  };
}

const noteElements = (notes) => notes.filter(Boolean).map((text) => h("p", { class: "also" }, text));

/** Ask for confirmation, then send the command, as in `sending`. `notes`, `fields`: further content of the dialog. */
function confirmAction(node, key, { notes = [], fields = [], ...command }) {
  const values = { name: node.name };
  confirm({
    title: t(`${key}.title`, values),
    button: t(`${key}.do`, values),
    body: [h("p", {}, t(`${key}.say`, values)), command.plan?.element, ...noteElements(notes), ...fields, whyField()],
    ...sending(node, () => ({ key, ...command })),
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

/** The kinds of maintenance that the node does not have yet and the user may start, by the prefix of their texts. */
function maintenanceOptions(node) {
  const member = memberOf(node.id);
  const mayMaintain = isAllowed("node.maintain") && !hasCordon(node, "maintenance");
  const maintenance = { path: nodePath(node, "maintenance"), line: `node maintenance on ${node.name}` };
  const options = {
    cordon: isAllowed("node.cordon") &&
      !hasCordon(node, "person") && { path: nodePath(node, "cordon"), line: `node maintenance on --cordon ${node.name}` },
    maintain: mayMaintain && { ...maintenance, movesVms: true },
    "maintain-keep": mayMaintain && { ...maintenance, line: `${maintenance.line} --keep-vms`, body: () => ({ keep_vms: true }) },
    drain: isAllowed("membership.drain") &&
      member?.drained === false &&
      !isSingleNode() && {
        path: "/v1/membership/drain",
        line: `node maintenance on --drain --node ${node.name}`,
        body: () => ({ node: node.name }),
        movesVms: true,
      },
  };
  return Object.fromEntries(Object.entries(options).filter(([, option]) => option));
}

/** Let the user choose how far to take a node out of service. `preferred`: the option that is chosen at first. */
export function startMaintenance(node, preferred = isSingleNode() ? "maintain-keep" : "maintain") {
  const [options, values, plan] = [maintenanceOptions(node), { name: node.name }, evacuationPlan(node)];
  let chosen = preferred in options ? preferred : Object.keys(options).at(-1);
  const [button, effect] = [h("span"), h("div")];
  function choose(key) {
    chosen = key;
    button.textContent = t(`${key}.do`, values);
    effect.replaceChildren(...(options[key].movesVms ? [plan.element] : noteElements([remainingVmsText(node)])));
  }
  const choice = (key) =>
    h(
      "label",
      { class: "checkbox copy-choice" },
      h("input", { type: "radio", name: "kind", value: key, checked: key === chosen, oninput: () => choose(key) }),
      h("span", {}, h("b", { class: "strong" }, t(`${key}.option`)), h("span", { class: "secondary" }, t(`${key}.say`, values))),
    );
  const legend = h("legend", { class: "screen-reader-only" }, t("maintenance.kind"));
  choose(chosen);
  confirm({
    title: t("maintenance.title", values),
    button,
    body: [h("fieldset", { class: "copy-choices maintenance-kinds" }, legend, Object.keys(options).map(choice)), effect, whyField()],
    ...sending(node, () => ({ key: chosen, ...options[chosen], plan: options[chosen].movesVms ? plan : null })),
  });
}

/** Allow new VMs again. */
const uncordon = (node) =>
  confirmAction(node, "uncordon", {
    path: nodePath(node, "uncordon"),
    line: `node maintenance off --cordon ${node.name}`,
    notes: [otherCordonsText(node, "person")],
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
/** Let the node vote and lead again. */
export const undrain = (node) =>
  confirmAction(node, "undrain", {
    path: "/v1/membership/undrain",
    line: `node maintenance off --drain --node ${node.name}`,
    body: () => ({ node: node.name }),
    plan: evacuationPlan(node, { ends: true }),
    notes: [returnLaterText(node, "drain")],
  });

/** A field `name` with one of `values`, whose texts and label have the prefix `key`. */
const choiceField = (key, name, values, current) =>
  h(
    "label",
    { class: "field" },
    h("span", {}, t(`${key}.${name}`)),
    h(
      "span",
      { class: "select" },
      h(
        "select",
        { class: "input", name },
        values.map((value) => h("option", { value, selected: value === current }, t(`${key}.${value}`))),
      ),
      icon("down"),
    ),
  );

/** Set whether the node is preferred as leader. */
const setLeaderPreference = (node) =>
  confirmAction(node, "lead", {
    path: "/v1/membership/lead",
    line: (form) => `node set --node ${node.name} --leader ${form.get("order")}`,
    body: (form) => ({ node: node.name, order: form.get("order") }),
    fields: [choiceField("lead", "order", ["first", "any", "last"], memberOf(node.id)?.order ?? "any")],
  });

/** Choose the network over which VMs leave the node. */
const setMigrationNetwork = (node) =>
  confirmAction(node, "migration-network", {
    path: nodePath(node, "migration-network"),
    line: (form) => `node set ${node.name} --migration-network ${form.get("network")}`,
    body: (form) => ({ network: form.get("network") }),
    notes: [!node.replication_address && t("migration-network.no-address", { name: node.name })],
    fields: [choiceField("migration-network", "network", ["default", "cluster", "replication"], node.migration_network)],
  });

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
    line: (form) => `node set ${node.name} --domain ${quote(form.get("domain")) || "''"}`,
    body: (form) => ({ domain: form.get("domain").trim() }),
    fields: [field],
  });
}

/** Set the tags by which plans name their locations. */
const setTags = (node) =>
  keyedDialog("SetNodeTags", "node-tags", node, {
    fixed: { node: node.id },
    shown: { node: node.name },
    formOptions: { overrides: { tags: named("node-tags") }, preset: { tags: (node.tags ?? []).join("\n") } },
    done: () => toast(t("said.saved", node)),
  });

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
    equivalent: { line: "girginosvm cluster leave --confirm", method: "POST", path, body },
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
 * All actions that are possible on a node now and allowed for the user: {text, icon, action, danger, isCommon}, the
 * most common first.
 */
export function nodeActions(node) {
  const member = memberOf(node.id);
  const center = centerOf(node.id);
  const latest = () => rowsOf("nodes").get(node.id) ?? node; // a menu outlasts changes that it does not show
  const common = (text, iconName, action) => ({ text: t(text), icon: iconName, action: () => action(node), isCommon: true });
  return [
    vmsOn(node).some(canRecover) && common("node-recover", "backups", recoverNode),
    isAllowed("node.cordon") && hasCordon(node, "person") && common("uncordon", "check", uncordon),
    isAllowed("node.maintain") && hasCordon(node, "maintenance") && common("maintained", "check", endMaintenance),
    isAllowed("membership.drain") && member?.drained && !isSingleNode() && common("undrain", "check", undrain),
    Object.keys(maintenanceOptions(node)).length > 0 && common("maintenance", "settings", startMaintenance),
    isAllowed("membership.lead") &&
      member &&
      !isSingleNode() && { text: t("lead"), icon: "cluster", action: () => setLeaderPreference(node) },
    isAllowed("node.locate") && { text: t("locate"), icon: "nodes", action: () => setFailureDomain(latest()) },
    isAllowed("node.locate") && { text: t("node-tags"), icon: "nodes", action: () => setTags(latest()) },
    isAllowed("node.locate") &&
      !isSingleNode() && { text: t("migration-network"), icon: "network", action: () => setMigrationNetwork(latest()) },
    isAllowed("overcommit.set") && { text: t("overcommit"), icon: "settings", action: () => overcommitMemory(latest()) },
    // In the search, "reboot" without the whole name of a node means a VM.
    ...hostActions(node.name).map(
      ([key, permission, action]) =>
        isAllowed(permission) && { text: t(key), icon: HOST_ICONS[key], action, words: key, needsWholeName: true },
    ),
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
