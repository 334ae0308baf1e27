// What all pages of Alerts have: the title, the links between them, and the mark of a severity.
import { stateMark } from "../../components/status.js";
import { tabbedPages } from "../../components/tabbed_pages.js";
import { loadTexts, t } from "../../i18n.js";

await loadTexts("upkeep");

const TABS = { "": "alert.read", silences: "alert.read", rules: "alert.read", channels: "channel.read" };

export const { page: alertPage } = tabbedPages("alerts", TABS, (tab) => t(`alerts.tab.${tab || "all"}`));

export const severityText = (severity) => t(`alert.severity.${severity}`);

/** A severity as shape and text. */
export const severityMark = (severity) =>
  stateMark(severity === "critical" ? "faulty" : "attention", severityText(severity));

/** The severities as choices of a form. */
export const severityChoices = () => ["warning", "critical"].map((severity) => [severity, severityText(severity)]);
