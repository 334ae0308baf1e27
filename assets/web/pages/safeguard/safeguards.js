// Safeguards: stricter rules with their states, and the dialog that switches one on or off.
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { h } from "../../components/dom.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { stateMark } from "../../components/status.js";
import { writeButton } from "../../components/write_buttons.js";
import { findText, loadTexts, t } from "../../i18n.js";
import { settingsTab } from "../settings_frame.js";

await loadTexts("checklist");

const MARKS = { on: "active", off: "attention", unavailable: "disabled" };

/** A node with a newer release may name a safeguard that this panel has no texts for. */
const textsOf = ({ name, rule = "", risk = "" }) => ({
  title: findText(`checklist.line.${name}`) ?? name,
  rule: findText(`safeguard.rule.${name}`) ?? rule,
  risk: findText(`checklist.says.${name}.off`) ?? risk,
});

/** Ask whether `safeguard` is switched on, or off. */
export const switchSafeguard = (safeguard, enabled) =>
  keyedDialog("SetSafeguard", enabled ? "safeguard.on" : "safeguard.off", textsOf(safeguard), {
    fixed: { safeguard: safeguard.name, enabled },
    formOptions: { only: [] },
  });

function safeguardLine(safeguard) {
  const { name, state, level } = safeguard;
  const { title, rule, risk } = textsOf(safeguard);
  const text = t(state === "on" ? "safeguard.switch-off" : "checklist.step.switch-on-safeguard");
  const onclick = () => switchSafeguard(safeguard, state !== "on");
  const props = { type: "button", class: "btn compact", onclick, "aria-label": `${text} ${title}`, "data-key": name };
  return line(
    title,
    [stateMark(MARKS[state], t(`safeguard.state.${state}`, { level }))],
    [detail(t("safeguard.while-on", { rule })), detail(t("safeguard.while-off", { risk }))],
    state === "unavailable" ? [] : writeButton(h("button", props, text), "safeguard.change"),
  );
}

/** The page. */
export const safeguardsPage = () =>
  settingsTab("safeguards", () => [
    loadedList({
      path: "/v1/safeguards",
      tables: ["safeguard", "safeguard_default"],
      title: t("settings.safeguards"),
      lines: (safeguards) => safeguards.map(safeguardLine),
      note: t("safeguard.note"),
    }),
  ]);
