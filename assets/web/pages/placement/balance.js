// Balancing: its settings, the plan for the present load, and the past moves.
import { withDocumentation } from "../../components/documentation_link.js";
import { h } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { liveAnswer } from "../../components/live_answer.js";
import { serverText } from "../../components/server_text.js";
import { stateMark } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { bytes, loadErrorTexts, loadTexts, number, percent, t, translateMessage } from "../../i18n.js";
import { to } from "../../router.js";
import { hostsAnswer } from "../hosts/hosts_answer.js";
import { drawingPlace, nodeLink, someNames } from "../hosts/parts.js";
import { changeButton } from "../vm/vm_dialog.js";
import { placementPage } from "./placement_frame.js";

await Promise.all([loadTexts("balance"), loadErrorTexts()]);

const PLAN_TABLES = ["balance_move", "balance_policy", "placement_rule", "node_cordon"];
const STATUS_TABLES = [...PLAN_TABLES, "operation", "node", "node_away", "node_busy"];
const SETTINGS = ["auto", "hours", "time_zone", "minutes", "place_by_load"];
const NODE_STATES = { short: "attention", unknown: "unknown", settling: "working", ok: "healthy" };
const MOVE_STATES = { waiting: "waiting", moving: "moving", done: "done", failed: "failed", dropped: "stopped", ended: "unknown" };

const said = (answer, name) => translateMessage(answer[`${name}_said`]) ?? answer[name];
const share = (value) => percent(value / 100);
const lines = (items) => items.length > 0 && h("ul", { class: "lines" }, items);
const waitNote = (answer) => answer.waits && statusNote("stop", t("balance.waits"), said(answer, "waits"));

function section(title, ...children) {
  return h("section", { class: "section" }, h("div", { class: "section-head" }, h("h2", {}, title)), children);
}

function loadLine(side) {
  const change = (kind) => `${share(side[`${kind}_before`])} → ${share(side[`${kind}_after`])}`;
  return detail(side.name, t("balance.load", { cpu: change("cpu"), memory: change("memory") }));
}

function moveLine(move, mark = [], more = []) {
  const names = move.vms.flatMap((name, n) => [n ? ", " : "", h("a", { href: to("machines", move.vm_ids[n]) }, name)]);
  return line(names, mark, [
    h("p", {}, `${move.source.name} → ${move.target.name} · `, t("balance.cost", { size: bytes(move.cost_bytes) })),
    serverText(move.reason_said, move.reason),
    loadLine(move.source),
    loadLine(move.target),
    ...more,
  ]);
}

const pastLine = (move) =>
  moveLine(move, stateMark(MOVE_STATES[move.state], t(`balance.move.${move.state}`)), [
    serverText(move.problem_said, move.problem, move.state === "failed" ? "bad" : null),
    detail(time(move.at), move.actor || t("balance.automatic")),
  ]);

const unsolvedLine = (trouble) =>
  line(said(trouble, "what"), stateMark("attention", t("balance.unsolved")), [
    ...trouble.staying.map((each) => detail(each.vms.join(", "), said(each, "reason"))),
    trouble.more > 0 && detail(t("balance.more", { n: number(trouble.more) })),
  ]);

function nodeLine(node) {
  const load = { cpu: share(node.cpu_percent), memory: share(node.memory_percent) };
  const text = node.state === "unknown" ? t("balance.no-figures") : t("balance.load", load);
  return line(nodeLink(node.name), stateMark(NODE_STATES[node.state], t(`balance.node.${node.state}`)), detail(text));
}

// Only the VMs that the user has seen may move, although a new plan is made.
function apply({ moves }) {
  const words = { names: someNames(moves.flatMap((move) => move.vms)), size: bytes(moves.reduce((sum, move) => sum + move.cost_bytes, 0)) };
  keyedDialog("ApplyBalance", "balance-apply", words, {
    fixed: { vms: moves.map((move) => move.vm_ids[0]) },
    shown: { vms: moves.map((move) => move.vms[0]) },
    done: () => toast(t("balance-apply.said"), "ok"),
  });
}

function changeSettings(status) {
  const override = (name) => [name, named(`balance-${name}`, { default: status[name], isCurrent: true })];
  keyedDialog("SetBalance", "balance-set", {}, {
    formOptions: { only: SETTINGS, overrides: Object.fromEntries(SETTINGS.map(override)) },
    isReady: (values) => Object.keys(values).length > 0,
    done: () => toast(t("balance-set.said"), "ok"),
  });
}

const cancel = () => keyedDialog("CancelBalance", "balance-cancel", {}, { done: () => toast(t("balance-cancel.said"), "ok") });

const settingsContent = (status) => [
  h("p", { class: "pad" }, status.auto ? stateMark("active", t("balance.on")) : stateMark("disabled", t("balance.off"))),
  status.auto && waitNote(status),
  detail(status.hours === "always" ? t("balance.always") : t("balance.hours", status), t("balance.minutes", status)),
  detail(status.place_by_load ? t("balance.by-load") : t("balance.by-memory"), someNames(status.busy_nodes)),
  h("p", { class: "pad btns" }, changeButton(t("balance-set"), "balance.configure", () => changeSettings(status))),
];

const planContent = (plan, reload) => [
  serverText(plan.summary_said, plan.summary, "pad"),
  waitNote(plan),
  lines([...plan.moves.map((move) => moveLine(move)), ...plan.unsolved.map(unsolvedLine)]),
  plan.postponed > 0 && detail(t("balance.postponed", { n: number(plan.postponed) })),
  plan.moves.length > 0 && h("p", { class: "muted small pad" }, t("balance.estimates")),
  h(
    "p",
    { class: "pad btns" },
    plan.moves.length > 0 && !plan.waits && changeButton(t("balance-apply"), "balance.apply", () => apply(plan)),
    smallButton(t("balance.again"), reload),
  ),
];

const movesContent = ({ moves }) => [
  moves.some((move) => move.state === "waiting") && h("p", { class: "pad btns" }, changeButton(t("balance-cancel"), "balance.apply", cancel)),
  lines(moves.map(pastLine)),
  h("p", { class: "muted small pad" }, moves.length ? t("balance.estimates") : t("balance.no-moves")),
];

function balanceSections() {
  const [settings, plan, nodes, moves] = ["settings", "plan", "nodes", "moves"].map((name) => drawingPlace(`balance-${name}`));
  const rank = (node) => Object.keys(NODE_STATES).indexOf(node.state);
  const failure = (first, second) => (problem) => {
    first.fail(problem);
    second.draw([]);
  };
  function showPlan(answer) {
    plan.draw(planContent(answer, () => planAnswer.load()));
    nodes.draw([lines(answer.nodes.toSorted((a, b) => rank(a) - rank(b)).map(nodeLine))]);
  }
  function showStatus(answer) {
    settings.draw(settingsContent(answer));
    moves.draw(movesContent(answer));
  }
  const planAnswer = hostsAnswer({ path: "/v1/balance/plan", tables: PLAN_TABLES, show: showPlan, fail: failure(plan, nodes) });
  const statusAnswer = liveAnswer("/v1/balance", STATUS_TABLES, showStatus, failure(settings, moves));
  const heading = h("p", { class: "secondary" }, withDocumentation(t("balance.say"), "operate/balancing"));
  const body = h(
    "div",
    { class: "two-columns loaded-list" },
    h("div", { class: "sections" }, section(t("balance.plan"), plan.element), section(t("balance.moves"), moves.element)),
    h("div", { class: "sections" }, section(t("balance.settings"), settings.element), section(t("place.nodes"), nodes.element)),
  );
  return {
    element: h("div", { class: "balance sections" }, heading, body),
    end: () => [planAnswer, statusAnswer].forEach((answer) => answer.end()),
  };
}

/** The page. */
export const balancePage = () => placementPage("balance", () => [balanceSections()]);
