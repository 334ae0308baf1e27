// The fields for the firewall of a VM: preset, rules, security groups and defaults.
import { h } from "../../components/dom.js";
import { checkbox, labelled, selectInput, smallButton } from "../../components/forms/fields.js";
import { ruleTable } from "../../components/forms/rule_table.js";
import { menu } from "../../components/menu.js";
import { statusNote } from "../../components/status_note.js";
import { ACTIONS, actionText, DIRECTIONS, PRESETS } from "../../firewall_rules.js";
import { t } from "../../i18n.js";
import { isAllowed, isAllowedEverywhere, seesCluster } from "../../permissions.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";

/** Whether rules accept incoming connections that the default accepts anyway. */
function acceptsAll({ rules, groups, default_in: defaultIn }) {
  const groupRules = [...rowsOf("groups").values()].flatMap((group) => (groups.includes(group.name) ? group.rules : []));
  const incoming = [...rules, ...groupRules].filter((rule) => rule.direction === "in");
  return defaultIn === "accept" && incoming.length > 0 && incoming.every((rule) => rule.action === "accept");
}

/** An editor for `draftForm`. `drawGroups()` offers the security groups that exist now. */
export function policyEditor(onChange) {
  const disabled = !isAllowed("firewall.change");
  let groups = []; // in the order in which they apply
  const table = ruleTable(changed);
  const groupList = h("div", { class: "group-choices", role: "group", "aria-label": t("sg.all") });
  const groupOrder = h("p", { class: "muted small" });
  const openNote = statusNote("attn", t("fw.accepts-all"), t("fw.accepts-all.say"));
  const defaults = DIRECTIONS.map((direction) =>
    labelled(
      t(`fw.default.${direction}`),
      selectInput(`default_${direction}`, ACTIONS, actionText, { disabled, oninput: changed }),
    ),
  );
  const [defaultIn, defaultOut] = defaults.map((field) => field.querySelector("select"));
  const presets = Object.entries(PRESETS).map(([name, policy]) => ({
    text: t(`option.${name}`),
    action() {
      show(policy);
      onChange();
    },
  }));
  const presetMenu = !disabled && menu(smallButton(t("fw.preset")), t("fw.preset"), presets);
  const element = h(
    "div",
    { class: "rule-form" },
    h("div", { class: "section-head" }, h("h3", {}, t("fw.desired")), presetMenu),
    table.element,
    h("div", {}, h("h3", {}, seesCluster() ? h("a", { class: "link", href: to("network", "groups") }, t("sg.all")) : t("sg.all")), groupList, groupOrder),
    h("div", { class: "field-row" }, defaults),
    openNote,
  );
  const read = () => ({ rules: table.read(), groups, default_in: defaultIn.value, default_out: defaultOut.value });

  function drawNotes() {
    openNote.hidden = !acceptsAll(read());
    groupOrder.textContent = groups.length ? t("fw.groups.order", { names: groups.join(", ") }) : t("fw.groups.none");
  }

  function changed() {
    drawNotes();
    onChange();
  }

  function toggleGroup({ target: { value, checked } }) {
    groups = checked ? [...groups, value] : groups.filter((name) => name !== value);
    changed();
  }

  function drawGroups() {
    const names = [...new Set([...groups, ...[...rowsOf("groups").values()].map((group) => group.name)])].sort();
    if (groupList.dataset.fingerprint !== String(names))
      groupList.replaceChildren(...names.map((name) => checkbox(name, { value: name, disabled: !isAllowedEverywhere("firewall.change"), oninput: toggleGroup })));
    groupList.dataset.fingerprint = String(names);
    for (const input of groupList.querySelectorAll("input")) input.checked = groups.includes(input.value);
    drawNotes();
  }

  function show(policy) {
    table.show(policy.rules);
    groups = policy.groups;
    defaultIn.value = policy.default_in;
    defaultOut.value = policy.default_out;
    drawGroups();
  }

  return { element, read, show, showErrors: table.showErrors, drawGroups };
}
