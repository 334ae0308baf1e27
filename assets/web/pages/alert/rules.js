// The rules by which alerts are raised: the list, and the dialogs that change and reset one.
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { serverText } from "../../components/server_text.js";
import { stateMark } from "../../components/status.js";
import { number, percent, period, t } from "../../i18n.js";
import { to } from "../../router.js";
import { changeButton } from "../vm/vm_dialog.js";
import { alertPage, severityChoices, severityText } from "./alert_frame.js";

const change = (rule) =>
  keyedDialog("ChangeAlertRule", "alert-rule-change", rule, {
    fixed: { rule: rule.name },
    formOptions: {
      only: [rule.threshold_percent && "threshold", "delay", typeof rule.tag === "string" && "tag", "severity", "enabled"].filter(Boolean),
      overrides: {
        threshold: named("alert-threshold", { default: rule.threshold_percent, "x-unit": "%" }),
        tag: named("alert-tag", { default: rule.tag }),
        delay: named("alert-delay", { default: rule.delay }),
        severity: named("alert-severity", { default: rule.severity, choices: severityChoices() }),
        enabled: named("alert-enabled", { default: rule.enabled }),
      },
    },
    isReady: (values) => Object.keys(values).length > 0,
  });

const reset = (rule) =>
  keyedDialog("ChangeAlertRule", "alert-rule-reset", rule, {
    fixed: { rule: rule.name, reset: true },
    formOptions: { only: [] },
  });

function ruleLine(rule) {
  const address = `${to("alerts")}?rule=${encodeURIComponent(rule.name)}`;
  return line(
    rule.name,
    [!rule.enabled && stateMark("disabled"), rule.changed && tag(t("alert-rule.changed"))],
    [
      serverText(rule.said, rule.text, "secondary"),
      detail(
        severityText(rule.severity),
        rule.threshold_percent && t("alert-rule.threshold", { percent: percent(rule.threshold_percent / 100) }),
        rule.tag && t("alert-rule.tag", { tag: rule.tag }),
        rule.delay_s ? t("alert-rule.after", { delay: period(rule.delay) }) : t("alert-rule.at-once"),
        rule.alerts > 0 && h("a", { class: "link", href: address }, t("alert-rule.active", { n: number(rule.alerts) })),
      ),
    ],
    [
      rule.changed && changeButton(t("alert-rule-reset"), "alert.configure", () => reset(rule), rule.name),
      changeButton(t("vm-set"), "alert.configure", () => change(rule), rule.name),
    ],
  );
}

/** The page. */
export const rulesPage = () =>
  alertPage("rules", () => [
    loadedList({
      path: "/v1/alert-rules",
      tables: ["alert_rule", "alert"],
      title: t("alerts.tab.rules"),
      lines: (rules) => rules.map(ruleLine),
    }),
  ]);
