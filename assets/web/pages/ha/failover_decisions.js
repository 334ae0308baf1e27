// Decisions about failovers as sentences.
import { h } from "../../components/dom.js";
import { translatedElement } from "../../components/server_messages.js";
import { stateMark } from "../../components/status.js";
import { t, timeOfDay } from "../../i18n.js";
import { to } from "../../router.js";

// The state whose shape an action has.
const ACTION_STATES = { none: "stopped", wait: "waiting", hold: "attention", failover: "done" };

/** A decision as an item of a list with the class `decisions`. */
export function decisionLine(decision, { showsVm = true } = {}) {
  const { id, action, at, vm, vm_id: vmId } = decision;
  return h(
    "li",
    {},
    h(
      "div",
      {},
      stateMark(ACTION_STATES[action], t(`decision.${action}`)),
      h("time", { datetime: at }, timeOfDay(Date.parse(at))),
    ),
    h(
      "p",
      {},
      showsVm && [h("a", { class: "strong", href: to("machines", vmId) }, vm), ": "],
      action === "hold" && `${t("decision.unreachable", { node: decision.node })} `,
      translatedElement(decision.message, decision.text),
      ". ",
      action === "failover" && h("a", { class: "link", href: to("replicas", "decisions", id) }, t("timeline.show")),
    ),
  );
}
