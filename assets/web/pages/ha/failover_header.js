// What the tabs of the page "High availability" share: whether failover is on, and how many VMs it protects.
import { h, shape } from "../../components/dom.js";
import { badge } from "../../components/status.js";
import { writeButton } from "../../components/write_buttons.js";
import { failoverPolicy, isProtected, isProtectionStale, isUnprotected, watchFailover } from "../../failover_state.js";
import { number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { loadState, rowsOf, watch } from "../../store.js";
import { outageAddress, outageKind, outages, outageText, reserveWarning } from "./outages.js";
import { switchFailover } from "./failover_actions.js";
import { protectVms } from "./protect_vms.js";

const TABS = {
  vms: to("replicas"),
  nodes: to("replicas", "nodes"),
  memory: to("replicas", "memory"),
  decisions: to("replicas", "decisions"),
  settings: to("replicas", "settings"),
};
const KINDS = ["failover", "protections", "decisions"];

/** Keep `content()` in `element`. It is replaced only if it differs, so that the focus stays. Returns {draw, end}. */
function keepCurrent(element, content) {
  function draw() {
    const box = h("div", { class: element.className }, content());
    if (!box.isEqualNode(element)) element.replaceChildren(...box.childNodes);
  }
  const stops = [watchFailover(draw), ...["vms", "nodes", "outages", "unprepared", "failoverVms"].map((kind) => watch(kind, draw))];
  draw();
  return { draw, end: () => stops.forEach((stop) => stop()) };
}

function switchButton({ armed }) {
  const verb = armed ? "disarm" : "arm";
  const props = { type: "button", class: `btn compact ${armed ? "" : "primary"}`, onclick: () => switchFailover(verb) };
  return writeButton(h("button", props, t(`ha.${verb}`)), "ha.arm");
}

const protectButton = ({ armed }) =>
  writeButton(h("button", { type: "button", class: `btn compact ${armed ? "primary" : ""}`, onclick: () => protectVms() }, t("protect")), "vm.change");

/** Each VM that is meant to run is protected or not, as in the list. */
function counts() {
  if (isProtectionStale()) return t("protection.unknown");
  const rows = [...rowsOf("failoverVms").values()];
  const count = (key, matches) => h("b", { class: "strong" }, t(key, { n: number(rows.filter(matches).length) }));
  return [
    count("failover.protected", isProtected),
    h("a", { class: "link", href: `${TABS.vms}?show=unprotected` }, count("failover.unprotected", isUnprotected)),
  ];
}

/** The worst failure of a node and of a failure domain, if it would harm, and the first warning about reserves. */
function worstCases() {
  if (isProtectionStale()) return [];
  const line = (kind, href, name, text) =>
    h("li", {}, shape(kind), h("p", {}, h("a", { class: "link", href }, name), ` · ${text}`));
  const isHarmful = (outage) => outage && ["attn", "fault"].includes(outageKind(outage));
  const worst = ["node", "domain"].map((kind) => outages().find((outage) => outage.kind === kind)).filter(isHarmful);
  const warning = reserveWarning();
  return [
    ...worst.map((outage) =>
      line(outageKind(outage), outageAddress(outage), t(`worst.${outage.kind}`, { name: outage.name }), outageText(outage)),
    ),
    warning && line("attn", TABS.memory, t("failover.tab.memory"), warning),
  ];
}

function headerContent(currentTab) {
  const policy = failoverPolicy();
  const problem = [...KINDS, "outages"].map((kind) => loadState(kind).problem).find(Boolean);
  return [
    h(
      "div",
      { class: "head" },
      h("h1", { class: "same" }, t("place.replicas")),
      policy && [badge(policy.armed ? "armed" : "disarmed"), h("div", { class: "btns" }, protectButton(policy), switchButton(policy))],
    ),
    loadState("failoverVms").loaded && h("p", { class: "counts" }, counts()),
    h("ul", { class: "worst-cases" }, worstCases()),
    problem && h("div", { class: "form-error", role: "alert" }, shape("fault"), h("p", {}, problem.message)),
    h(
      "nav",
      { class: "tabs", "aria-label": t("place.replicas") },
      Object.entries(TABS).map(([tab, href]) =>
        h("a", { class: "tab", href, "aria-current": tab === currentTab && "page" }, t(`failover.tab.${tab}`)),
      ),
    ),
  ];
}

/** The header above a tab: {element, end()}. */
export function failoverHeader(tab) {
  const element = h("div", { class: "tabbed-header failover-header" });
  return { element, end: keepCurrent(element, () => headerContent(tab)).end };
}

/** A page with the header, and `content()` below it. */
export function failoverTab(tab, content) {
  const header = failoverHeader(tab);
  const body = h("div", { class: "tabbed-body failover-body" });
  const { draw, end } = keepCurrent(body, () =>
    KINDS.every((kind) => loadState(kind).loaded) ? content() : h("p", { class: "secondary" }, t("loading")),
  );
  return {
    element: h("div", {}, header.element, body),
    draw,
    crumbs: () => [
      [t("place.replicas"), TABS.vms],
      [t(`failover.tab.${tab}`), ""],
    ],
    end() {
      header.end();
      end();
    },
  };
}
