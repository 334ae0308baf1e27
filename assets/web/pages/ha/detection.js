// After which silence a host counts as failed, and the dialog that changes it.
import { h, icon } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { failoverPolicy, secondsText, warningOf } from "../../failover_state.js";
import { send } from "../../http.js";
import { t } from "../../i18n.js";
import { reloadSoon, rowsOf } from "../../store.js";

const CHOICES = ["800ms", "5s", "off"];

/** The gap in the network that makes failovers wait longer, as a warning; undefined if there is none. */
const learnedGap = () => [...rowsOf("protections").values()].map((vm) => warningOf(vm, "ha.network-gap")).find(Boolean);

const presentTime = ({ dead_after_ms: deadAfterMs, stale_after_s: staleAfterS }) =>
  t("detection.now", { time: secondsText(deadAfterMs || staleAfterS * 1000) });

function changeDeadAfter() {
  const policy = failoverPolicy();
  const time = secondsText(policy.stale_after_s * 1000);
  const options = ["", ...CHOICES].map((value) => h("option", { value }, t(`detection.choice.${value || "keep"}`, { time })));
  const choice = h("select", { class: "input", name: "dead_after" }, options);
  const request = () => ({
    line: `girginosvm ha arm${choice.value && ` --dead-after ${choice.value}`}`,
    method: "POST",
    path: "/v1/ha/arm",
    body: choice.value ? { dead_after: choice.value } : {},
  });
  confirm({
    title: t("detection.title"),
    button: t("detection.do"),
    equivalent: request,
    body: [
      h("p", {}, presentTime(policy), " ", t("detection.say")),
      h("label", { class: "field" }, h("span", {}, t("detection.label")), h("span", { class: "select" }, choice, icon("down"))),
      learnedGap() && h("p", { class: "also" }, t("detection.forgets")),
    ],
    async action() {
      const { method, path, body } = request();
      await send(method, path, body);
      reloadSoon("failover", 0);
      reloadSoon("protections", 0);
      toast(t("detection.done"), "ok");
    },
  });
}

/** A line for the header of the page, while failover is on. */
export function detectionLine(policy) {
  const gap = learnedGap();
  const button = h("button", { type: "button", class: "btn compact", onclick: changeDeadAfter }, t("detection.change"));
  return h(
    "p",
    { class: "detection" },
    h("span", {}, presentTime(policy)),
    gap && h("span", { class: "muted" }, t("detection.gap", { name: gap.values.name, time: secondsText(gap.values.gap_ms) })),
    writeButton(button, "ha.arm"),
  );
}
