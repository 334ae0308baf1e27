// The line of a VM on the page of an incident: its state, whose it is, and its next step.
import { h, shape } from "../../components/dom.js";
import { hintContent } from "../../components/error_hint.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { statusText } from "../../components/status.js";
import { time } from "../../components/time.js";
import { writeButton } from "../../components/write_buttons.js";
import { causeText, language, t, translateMessage } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";
import { RECOVER_PERMISSION, recoverVm } from "./recovery.js";
import { sinceText } from "./texts.js";

export const STATE_SHAPES = {
  duplicate: "fault",
  frozen: "fault",
  down: "fault",
  unknown: "unknown",
  restarting: "work",
  running: "run",
  restarted: "run",
  returned: "run",
  stopped: "stop",
};

// A full stop after it would be copied with it.
const FINAL_COMMAND = /: girginosvm [^;,]*$/;

/** The `reason` of a VM or a cause as a sentence in the user's language, or else in English. */
export function reasonText({ reason, why }) {
  const text = translateMessage(reason) ?? causeText(why);
  if (!text) return [];
  return hintContent(FINAL_COMMAND.test(text) ? text : text.replace(/[^.]$/, "$&."));
}

function stateText(vm) {
  const was = vm.last_known && statusText(vm.last_known).toLocaleLowerCase(language());
  return t(was ? "incident.state.unknown.was" : `incident.state.${vm.state}`, { ...vm, was });
}

function stepLine(vm) {
  if (!vm.step) return "";
  const backup = vm.backup_at && [" ", t("recover.backup"), " ", time(vm.backup_at), "."];
  return h("p", { class: "advice" }, t(`incident.step.${vm.step}`, vm), backup, vm.why && [" ", t("incident.why"), " ", reasonText(vm)]);
}

function button(vm) {
  if (!["promote", "take-over", "restore", "recover"].includes(vm.step)) return [];
  if (["promote", "take-over"].includes(vm.step) && !isAllowed(RECOVER_PERMISSION) && isAllowed("ha.promote"))
    return h("a", { class: "btn compact", href: to("machines", vm.id, "protection", "copies") }, t("takeover.link", { node: vm.target }));
  const props = { type: "button", class: "btn compact", "aria-label": `${t("recover")} ${vm.name}`, "data-key": vm.id };
  return writeButton(h("button", { ...props, onclick: () => recoverVm(vm) }, t("recover")), RECOVER_PERMISSION);
}

/** `vm`: as in the answer of `incident`. */
export function vmLine(vm) {
  const kind = STATE_SHAPES[vm.state];
  const owner = vm.customer ? t("incident.of-customer", { name: vm.customer }) : vm.project && t("incident.project", { name: vm.project });
  const place = vm.former_node && vm.state !== "duplicate" ? `${vm.former_node} → ${vm.node}` : t("on-node", vm);
  const element = line(
    h("a", { class: "link", href: to("machines", vm.id) }, vm.name),
    h("span", { class: `state ${kind}` }, shape(kind), stateText(vm)),
    [detail(place, owner, sinceText(vm.since)), stepLine(vm)],
    button(vm),
  );
  element.dataset.state = vm.state;
  return element;
}
