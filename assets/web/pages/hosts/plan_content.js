// The plan of a run: the hosts in their order, and what happens to each and to its VMs.
import { h } from "../../components/dom.js";
import { dotted } from "../../components/lists/entry_lines.js";
import { serverText } from "../../components/server_text.js";
import { dateTime, number, t, translateMessage } from "../../i18n.js";
import { whyNot } from "../node/evacuation_plan.js";
import { someNames } from "./parts.js";

const MAX_REASONS = 5;

/** What a host does in a run of this kind, as short texts. */
export function workTexts({ packages, drains, restarts }, kind) {
  if (restarts === null) return [t("hostplan.unknown")];
  if (!packages && !drains && !restarts) return [t("hostplan.nothing")];
  return [
    packages > 0 && t("hostplan.packages", { n: number(packages) }),
    restarts ? t(`hostplan.restarts.${kind}`) : t("hostplan.no-reboot"),
  ];
}

/** A paragraph for each reason for which a host leaves packages out. */
export const leftOutTexts = ({ left_out: entries = [] }) =>
  entries.map(({ names, why, why_said: said }) =>
    h("p", { class: "left-out" }, t("hostplan.left-out", { names: someNames(names), why: translateMessage(said) ?? why })),
  );

/** What becomes of the VMs that cannot move: they stay, or keep the run from beginning. */
function unmovableVms({ unmovable, restarts }, values) {
  const fate = restarts === false ? "old" : values.stop_unmovable ? "stopped" : values.keep_vms ? "kept" : "stuck";
  const reason = (vm) => h("li", {}, h("b", { class: "strong" }, vm.name), ": ", fate === "stuck" ? whyNot(vm).join(" ") : whyNot(vm)[0]);
  const others = unmovable.slice(MAX_REASONS).map((vm) => vm.name);
  return [
    h("p", { class: "note" }, t(`hostplan.unmovable.${fate}`)),
    h("ul", { class: "conflicts" }, unmovable.slice(0, MAX_REASONS).map(reason), others.length > 0 && h("li", {}, others.join(", "))),
  ];
}

function hostLine(host, kind, values) {
  const moving = host.moving_vms > 0 && t("hostplan.moving", { n: number(host.moving_vms) });
  return h(
    "li",
    {},
    h("p", {}, dotted(h("b", { class: "strong" }, host.name), ...workTexts(host, kind), moving)),
    leftOutTexts(host),
    host.unprotected_count > 0 &&
      h("p", {}, t("hostplan.unprotected", { names: someNames(host.unprotected, host.unprotected_count) })),
    host.unmovable.length > 0 && unmovableVms(host, values),
  );
}

function titleOf({ refusal, starts_at: start }) {
  if (refusal) return t("hostplan.refused");
  return start ? t("hostplan.at", { time: dateTime(start) }) : t("hostplan.now");
}

/** The elements that show `plan`. `values`: those of its request. */
export const planContent = (plan, values) => [
  h("h3", {}, titleOf(plan)),
  h("ol", { class: "turns" }, plan.hosts.map((host) => hostLine(host, plan.kind, values))),
  ...plan.notes.map((note, n) => serverText(plan.notes_said[n], note, "also")),
];
