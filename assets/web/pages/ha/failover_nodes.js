// What the failure of a node or of a failure domain would do: the drill of one of them, and a list of all.
import { h, shape } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { isProtectionStale } from "../../failover_state.js";
import { get } from "../../http.js";
import { t } from "../../i18n.js";
import { watch } from "../../store.js";
import { failoverTab } from "./failover_header.js";
import { outageAddress, outageKind, outageName, outages, outageText } from "./outages.js";
import { outcomeLines, outcomeNote } from "./outcomes.js";

function drillSection(drill) {
  return h(
    "section",
    { class: "section outcomes" },
    h("div", { class: "section-head" }, h("h2", {}, t("failover.if", { node: outageName(drill) }))),
    drill.kind === "domain" && h("p", { class: "muted small" }, t("drill.nodes", { names: drill.nodes.join(", ") })),
    h("ul", { class: "attention-list" }, outcomeLines(drill)),
    h("p", { class: "muted small pad" }, outcomeNote(drill)),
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
