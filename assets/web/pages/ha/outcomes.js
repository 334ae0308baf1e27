// What a failure would do to the quorum and to each VM, as lines of a list.
import { h, shape } from "../../components/dom.js";
import { restartText } from "../../failover_state.js";
import { number, t, translateMessage } from "../../i18n.js";
import { to } from "../../router.js";

const MAX_NAMES = 12;
const OUTCOME_KINDS = { "stays-off": "fault", hangs: "fault", restarts: "ok", "loses-standby": "attn" };

function outcomeText(vm) {
  const texts = vm.messages.map(translateMessage);
  if (vm.outcome === "restarts") return [restartText(vm), ...texts.filter(Boolean).map((text) => `(${text})`)].join(" ");
  return t(`outcome.${vm.outcome}`, { reasons: texts.includes(null) ? vm.detail : texts.join("; ") });
}

/** Elements with names. Those after the first few are folded. */
export function nameList(items) {
  const names = (some) => h("div", { class: "names" }, some);
  const others = items.slice(MAX_NAMES);
  return [
    names(items.slice(0, MAX_NAMES)),
    others.length > 0 &&
      h("details", {}, h("summary", {}, t("failover.more", { n: number(others.length) })), names(others)),
  ];
}

/** VMs with the same outcome. */
function outcomeLine([text, vms]) {
  const count = t(vms.length === 1 ? "vms.one" : "vms.n", { n: number(vms.length) });
  const links = vms.map((vm) => h("a", { class: "link", href: to("machines", vm.id) }, vm.vm));
  const title = h("p", {}, h("b", { class: "strong" }, count), ` · ${text}`);
  return h("li", {}, shape(OUTCOME_KINDS[vms[0].outcome]), h("div", {}, title, nameList(links)));
}

function quorumLine({ quorum, spare_vote: hasSpare }) {
  const [kind, text] = !quorum
    ? ["fault", t("drill.no-quorum")]
    : hasSpare
      ? ["ok", t("drill.quorum")]
      : ["attn", t("drill.last-vote")];
  return h("li", {}, shape(kind), h("p", {}, text));
}

const runningVms = (failure) => failure.outcomes.filter((vm) => vm.outcome !== "stopped");

/** A line for the quorum, and one for each outcome of running VMs. */
export const outcomeLines = (failure) => [
  quorumLine(failure),
  ...[...Map.groupBy(runningVms(failure), outcomeText)].map(outcomeLine),
];

/** The text below these lines. */
export const outcomeNote = (failure) => t(runningVms(failure).length ? "failover.times" : "failover.no-vms");
