// What the failure of a node or of a failure domain would do: the drill of one of them, and a list of all.
import { h, shape } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { isProtectionStale, restartText } from "../../failover_state.js";
import { get } from "../../http.js";
import { number, t, translateMessage } from "../../i18n.js";
import { to } from "../../router.js";
import { watch } from "../../store.js";
import { failoverTab } from "./failover_header.js";
import { outageAddress, outageKind, outageName, outages, outageText } from "./outages.js";

const MAX_NAMES = 12;
const OUTCOME_KINDS = { "stays-off": "fault", hangs: "fault", restarts: "ok", "loses-standby": "attn" };

function outcomeText(vm) {
  if (vm.outcome === "restarts") return restartText(vm);
  const texts = vm.messages.map(translateMessage);
  return t(`outcome.${vm.outcome}`, { reasons: texts.includes(null) ? vm.detail : texts.join("; ") });
}

/** VMs with the same outcome. */
function outcomeLine([text, vms]) {
  const count = t(vms.length === 1 ? "vms.one" : "vms.n", { n: number(vms.length) });
  const links = vms.map((vm) => h("a", { class: "link", href: to("machines", vm.id) }, vm.vm));
  const names = (items) => h("div", { class: "names" }, items);
  const others = links.slice(MAX_NAMES);
  return h(
    "li",
    {},
    shape(OUTCOME_KINDS[vms[0].outcome]),
    h(
      "div",
      {},
      h("p", {}, h("b", { class: "strong" }, count), ` · ${text}`),
      names(links.slice(0, MAX_NAMES)),
      others.length > 0 &&
        h("details", {}, h("summary", {}, t("failover.more", { n: number(others.length) })), names(others)),
    ),
  );
}

function quorumLine({ quorum, spare_vote: hasSpare }) {
  const [kind, text] = !quorum
    ? ["fault", t("drill.no-quorum")]
    : hasSpare
      ? ["ok", t("drill.quorum")]
      : ["attn", t("drill.last-vote")];
  return h("li", {}, shape(kind), h("p", {}, text));
}

function drillSection(drill) {
  const running = drill.outcomes.filter((vm) => vm.outcome !== "stopped");
  return h(
    "section",
    { class: "section outcomes" },
    h("div", { class: "section-head" }, h("h2", {}, t("failover.if", { node: outageName(drill) }))),
    drill.kind === "domain" && h("p", { class: "muted small" }, t("drill.nodes", { names: drill.nodes.join(", ") })),
    h("ul", { class: "attention-list" }, quorumLine(drill), [...Map.groupBy(running, outcomeText)].map(outcomeLine)),
    h("p", { class: "muted small pad" }, t(running.length ? "failover.times" : "failover.no-vms")),
  );
}

function listSection(shown) {
  const line = (outage) => {
    const isShown = outage.kind === shown?.kind && outage.name === shown.name;
    const link = h("a", { class: "link", href: outageAddress(outage), "aria-current": isShown && "true" }, outageName(outage));
    return h("li", {}, shape(outageKind(outage)), h("p", {}, link, ` · ${outageText(outage)}`));
  };
  return h(
    "section",
    { class: "section outages" },
    h("div", { class: "section-head" }, h("h2", {}, t("drill.all"))),
    h("ul", { class: "attention-list" }, outages().map(line)),
  );
}

/** The page. `kind` is node or domain; without it, the worst failure is shown. */
export function failoverNodesPage(kind, name) {
  const failure = () => (["node", "domain"].includes(kind) && name ? { kind, name } : outages()[0]);
  const state = { drill: null, problem: null, isLoading: false, isOutdated: false };
  const page = failoverTab("nodes", () => {
    if (isProtectionStale()) return null; // the header says so
    const { drill, problem } = state;
    const result = problem ? emptyState(t("drill.failed"), problem.message) : drill && drillSection(drill);
    return h("div", { class: "two-columns" }, result ?? h("p", { class: "secondary" }, t("loading")), listSection(drill));
  });
  async function runDrill() {
    state.isOutdated = state.isLoading;
    if (state.isLoading || !failure()) return;
    state.isLoading = true;
    const answer = await get(`/v1/ha/drill?${failure().kind}=${encodeURIComponent(failure().name)}`).then(
      (drill) => ({ drill, problem: null }),
      (problem) => ({ drill: null, problem }),
    );
    Object.assign(state, answer, { isLoading: false });
    page.draw();
    if (state.isOutdated) runDrill();
  }
  const stops = [page.end, watch("outages", runDrill), watch("protections", runDrill)];
  runDrill();
  return { ...page, end: () => stops.forEach((stop) => stop()) };
}
