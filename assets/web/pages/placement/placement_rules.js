// Placement rules: the list, which says whether each of them holds, and their dialogs.
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { selectionRequest, selectionText, selectorField } from "../../components/forms/vm_selector.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { stateMark } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { loadErrorTexts, t, translateMessage } from "../../i18n.js";
import { to } from "../../router.js";
import { changeButton } from "../vm/vm_dialog.js";
import { placementPage } from "./placement_frame.js";

await loadErrorTexts();

const CHANGE = "placementrule.change";
const KINDS = ["together", "apart", "on", "not-on"];
const MARKS = { holds: "healthy", broken: "faulty", "at-risk": "attention", moving: "moving" };
const NEW_RULE = { name: "", kind: "together", soft: false, nodes: [], match: "all" };

const namesNodes = (kind) => kind.endsWith("on");
const showNodes = ({ kind }) =>
  document.querySelector("dialog #f-on")?.closest(".row").toggleAttribute("hidden", !namesNodes(kind));

/** A field for names with commas between them. */
function nameList(attributes) {
  const input = h("input", { ...attributes, class: "input", spellcheck: "false", autocomplete: "off" });
  const read = () => input.value.split(",").map((name) => name.trim()).filter(Boolean);
  return { element: input, input, read };
}

/** The request for the values of the form. */
function requestOf({ kind, on = [], selection, ...values }, old) {
  const demand = { [kind.replace("-", "_")]: namesNodes(kind) ? on : true };
  return { ...(selection && selectionRequest(selection, old)), ...(old.soft && { soft: false }), ...values, ...demand };
}

async function edit(rule = NEW_RULE) {
  const choices = KINDS.map((kind) => [kind, t(`placement.kind.${kind}`)]);
  const [action, key] = rule.id ? ["ChangePlacementRule", "placement-change"] : ["CreatePlacementRule", "placement-add"];
  await keyedDialog(action, key, rule, {
    fixed: rule.id ? { rule: rule.id } : {},
    shown: rule.id ? { rule: rule.name } : {},
    extraFields: { kind: { choices, ...named("placement.kind") }, selection: selectorField(rule) },
    formOptions: {
      only: ["name", "kind", "on", "selection", "soft"],
      preset: { name: rule.name, kind: rule.kind, soft: rule.soft, on: rule.nodes.join(", ") },
      overrides: {
        name: named("placement.name"),
        soft: named("placement.soft", { default: false }),
        on: named("placement.on", { control: nameList }),
      },
      onChange: showNodes,
    },
    adjust: (values) => requestOf(values, rule),
    done: (answer) => toast(t("placement.saved", answer)),
  });
  showNodes(rule);
}

function buttons(rule) {
  const ask = (action, key, fixed = {}) =>
    keyedDialog(action, key, rule, {
      fixed: { rule: rule.id, ...fixed },
      shown: { rule: rule.name },
      formOptions: { only: [] },
    });
  const toggle = rule.enabled ? "placement-disable" : "placement-enable";
  return [
    changeButton(t("placement-change"), CHANGE, () => edit(rule), rule.name),
    moreMenu(rule.name, [
      [toggle, CHANGE, () => ask("ChangePlacementRule", toggle, { enabled: !rule.enabled })],
      ["placement-delete", CHANGE, () => ask("DeletePlacementRule", "placement-delete"), true],
    ]),
  ];
}

function fault(rule) {
  const [key, address] =
    rule.state === "broken" ? ["placement.repair", to("placement", "balance")] : ["place.replicas", to("replicas")];
  const why = translateMessage(rule.detail_said) ?? rule.detail;
  return h("p", {}, `${t(`placement.state.${rule.state}`)}: ${why}. `, h("a", { class: "link", href: address }, t(key)));
}

function ruleLine(rule) {
  const demand = [t(`placement.kind.${rule.kind}`), rule.nodes.join(", ")].filter(Boolean).join(": ");
  return line(
    rule.name,
    [
      stateMark(MARKS[rule.state] ?? "disabled", t(`placement.state.${rule.state}`)),
      rule.soft && tag(t("placement.soft")),
      rule.group && tag(t("field.anti_affinity")),
    ],
    [
      detail(demand),
      detail(selectionText(rule.group ? { ...rule, selection: rule.vms.join(", ") } : rule)),
      rule.detail_said && fault(rule),
    ],
    rule.group ? [] : buttons(rule),
  );
}

/** The page. */
export const placementRulesPage = () =>
  placementPage("", () => [
    loadedList({
      path: "/v1/placement-rules?sort=name&limit=1000",
      tables: ["placement_rule", "placement_node", "placement_member", "node_tag", "vm", "vm_migration", "replica"],
      title: t("placement.tab.rules"),
      lines: (rules, hasMore) => [...rules.map(ruleLine), ...(hasMore ? [h("li", {}, detail(t("placement.more")))] : [])],
      emptyText: t("placement.none"),
      button: () => changeButton(t("placement-add"), CHANGE, () => edit()),
      note: t("placement.note"),
    }),
  ]);
