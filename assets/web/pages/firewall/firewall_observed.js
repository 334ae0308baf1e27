// The firewall rules that are in force on the node of a VM, with their counters.
import { h } from "../../components/dom.js";
import { statusNote } from "../../components/status_note.js";
import { actionText, directionText, originText, protocolText } from "../../firewall_rules.js";
import { bytes, number, t } from "../../i18n.js";

const SHAPES = { active: "ok", pending: "work", failed: "fault", unknown: "unknown" };

function ruleRow(rule) {
  const traffic = [
    directionText(rule.direction),
    `${protocolText(rule.protocol)} ${rule.ports}`.trim(),
    rule.remote.replaceAll(",", ", "),
  ];
  const notes = [rule.origin && originText(rule.origin), rule.comment];
  const size = rule.bytes > 0 && (rule.bytes < 1024 ? `${number(rule.bytes)} B` : bytes(rule.bytes));
  const below = (text) => h("p", { class: "muted small" }, text);
  return h(
    "tr",
    {},
    h("th", { scope: "row" }, rule.number),
    h("td", { class: "strong" }, actionText(rule.action)),
    h("td", { class: "rule-traffic" }, traffic.filter(Boolean).join(" · "), below(notes.filter(Boolean).join(" · "))),
    h("td", {}, rule.packets === null ? "–" : number(rule.packets), below(size)),
  );
}

/** The state, and the rules that the node has. Desired rules are listed only if they are in force. */
export function observedRules({ state, node, problem, rules, observed_rules: otherRules }) {
  const inForce = state === "active" ? rules : otherRules;
  const isUnreachable = state === "unknown" && problem === `node ${node} is unreachable`;
  const why = isUnreachable ? t("evacuated.unreachable", { name: node }) : problem;
  const note = statusNote(SHAPES[state], t(`fw.state.${state}`, { node }), why);
  if (state === "unknown") return [note];
  if (!inForce.length) return [note, h("p", { class: "muted small" }, t("fw.observed.none"))];
  const headers = ["#", t("rule.col.action"), t("fw.traffic"), t("fw.packets")];
  return [
    note,
    h(
      "table",
      { class: "observed-rules", "aria-label": t("fw.observed") },
      h("thead", {}, h("tr", {}, ...headers.map((text) => h("th", { scope: "col" }, text)))),
      h("tbody", {}, inForce.map(ruleRow)),
    ),
    h("p", { class: "muted small" }, t("fw.packets.say")),
  ];
}
