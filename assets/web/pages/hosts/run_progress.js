// The last run on the hosts: its state, the step of each host, and the decisions that it leaves to an administrator.
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { liveAnswer } from "../../components/live_answer.js";
import { progressBar } from "../../components/progress.js";
import { serverText } from "../../components/server_text.js";
import { stateMark } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { time } from "../../components/time.js";
import { dateTime, findText, number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";
import { stream, watchStream } from "../../store.js";
import { changeButton } from "../vm/vm_dialog.js";
import { showOutput } from "./package_log.js";
import { nodeLink } from "./parts.js";
import { leftOutTexts, workTexts } from "./plan_content.js";

const TABLES = ["host_run", "host_turn", "node_away", "node_cordon", "vm_home"];
const SHAPES = { scheduled: "stop", paused: "attn", stopped: "fault", cancelled: "stop", done: "ok" };

const isOpen = ({ state }) => !["none", "cancelled", "done"].includes(state);
const doneCount = (run) => run.hosts.filter((host) => host.step === "done").length;

function decisions({ state, missing = [] }) {
  const names = [...new Set(missing.map((thing) => thing.name))].join(", ");
  const button = (key, action, danger = false, fixed = {}) => {
    const options = { danger, fixed, formOptions: { without: ["accept_missing"] }, done() {} };
    return changeButton(t(key), "host.manage", () => keyedDialog(action, key, { names }, options));
  };
  return [
    ["scheduled", "checking", "running"].includes(state) && button("run-pause", "PauseHostRun"),
    ["paused", "stopped"].includes(state) && button("run-resume", "ResumeHostRun"),
    state === "stopped" && names && button("run-accept", "ResumeHostRun", true, { accept_missing: true }),
    button(state === "cancelling" ? "run-abandon" : "run-cancel", "CancelHostRun", true),
  ].filter(Boolean);
}

function meter(run) {
  const [bar] = progressBar((100 * doneCount(run)) / run.hosts.length);
  const text = t("hostrun.count", { done: number(doneCount(run)), all: number(run.hosts.length) });
  return h("span", { class: "progress" }, bar, h("span", { class: "percent" }, text));
}

const maintenanceLine = ({ name }) =>
  h("p", {}, t("hostrun.left", { name }), " ", h("a", { class: "link", href: to("nodes", name) }, t("hostrun.open", { name })));

/** What the host in its turn lacks. Things with the same advice share it. */
function missingList(missing) {
  const item = (thing, n) =>
    h(
      "li",
      {},
      serverText(thing.why_said, thing.why),
      thing.advice !== missing[n + 1]?.advice && serverText(thing.advice_said, thing.advice, "muted"),
    );
  return [h("p", {}, t("hostrun.lacks", { name: missing[0].node })), h("ul", { class: "missing" }, missing.map(item))];
}

const awayLine = (vm) => [h("p", {}, t("hostrun.stays", vm)), serverText(vm.why_said, vm.why, "muted")];

function runNote(run) {
  const { missing = [], away = [] } = run;
  const words = { what: t(`hostrun.kind.${run.kind}`, run.hosts[0] ?? { name: "?" }), time: dateTime(run.starts_at) };
  const help = { class: "link", href: `/problems/${encodeURIComponent(run.code)}`, target: "_blank", rel: "noopener" };
  const buttons = isOpen(run) ? decisions(run) : [];
  // An ended run has advice only if it has left a node in maintenance.
  const left = !isOpen(run) && run.advice ? run.hosts.filter((host) => host.in_maintenance) : [];
  return statusNote(
    left.length || (away.length && !isOpen(run)) ? "attn" : (SHAPES[run.state] ?? "work"),
    t(`hostrun.is.${run.state}`, words),
    "",
    missing.length ? missingList(missing) : serverText(run.why_said, run.why),
    run.state === "stopped" && h("p", {}, t("hostrun.stopped.say"), " ", h("a", help, t("documentation.more"))),
    left.map(maintenanceLine),
    away.flatMap(awayLine),
    isOpen(run) && run.hosts.length > 1 && meter(run),
    detail(t("hostrun.by", { name: run.started_by }), [t("hostrun.changed"), " ", time(run.changed_at)]),
    buttons.length > 0 && h("div", { class: "btns" }, buttons),
  );
}

/** The state and the text for the step of a host. Its row keeps the step also while the run does not work on it. */
function stepOf({ step, failed }, { kind, state }) {
  const text = findText(`hostrun.step.${step}.${kind}`) ?? findText(`hostrun.step.${step}`) ?? step;
  const hasNotBegun = step === "waiting" || (step === "check" && state !== "checking");
  if (step === "done") return ["done", text];
  if (failed) return ["failed", t("hostrun.failed", { step: text })];
  if (state === "cancelled") return ["stopped", t(hasNotBegun ? "hostrun.left-out" : "hostrun.ended-at", { step: text })];
  if (hasNotBegun) return ["waiting", t("hostrun.step.waiting")];
  return [stream.disconnectedAt ? "unknown" : "working", text];
}

function hostLine(host, run) {
  const [state, text] = stepOf(host, run);
  const work = run.kind === "upgrade" && host.step !== "check" ? workTexts(host, run.kind) : [];
  const isAway = host.reachable === false;
  const label = t("hostrun.output.title", host);
  return line(
    nodeLink(host.name),
    [stateMark(state, text), isAway && stateMark("away"), host.in_maintenance && stateMark("maintenance")],
    [detail(...work, state === "working" && [t("hostrun.since"), " ", time(host.since)]), ...leftOutTexts(host)],
    run.kind === "upgrade" && state !== "waiting" && !isAway && isAllowed("host.manage")
      ? smallButton(t("hostrun.output"), () => showOutput(host), { "aria-label": label })
      : [],
  );
}

/**
 * {element, end()}. A run that has ended is shown only if it is of one of the `kinds`. `onHostChange()` is called when
 * the run may have changed a host. The last state stays while the node that serves the page is away.
 */
export function runProgress(kinds, onHostChange) {
  const [error, notes, lines] = [errorBox(), h("div", { class: "page-notes", role: "status" }), h("ul", { class: "lines" })];
  const steps = h("details", { class: "loaded-list", hidden: true }, h("summary", {}, t("hostrun.steps")), lines);
  const stage = (each) => [each.id, each.state, doneCount(each)].join();
  let run = null;

  function draw() {
    steps.hidden = !isOpen(run) && !kinds.includes(run.kind);
    const away = isOpen(run) && stream.disconnectedAt && statusNote("unknown", t("hostrun.away", stream), t("hostrun.away.say"));
    replaceKeepingFocus(notes, steps.hidden ? [] : [away, runNote(run)].filter(Boolean));
    replaceKeepingFocus(lines, run.hosts.map((host) => hostLine(host, run)));
  }

  function show(answer) {
    const hasLeftOut = answer.hosts.some((host) => host.left_out?.length);
    if ((isOpen(answer) || hasLeftOut) && answer.id !== run?.id) steps.open = true;
    if (run && stage(run) !== stage(answer)) onHostChange();
    run = answer;
    error.clear();
    draw();
  }

  const fail = (problem) => (!run || ![0, 502, 503].includes(problem.status)) && error.show(problem);
  const live = liveAnswer("/v1/host-run", TABLES, show, fail);
  const stopWatching = watchStream((type) => {
    if (type !== "connection" || !run) return;
    draw();
    if (stream.live) live.load();
  });
  return {
    element: h("div", { class: "updates host-run" }, error.box, notes, steps),
    end() {
      live.end();
      stopWatching();
    },
  };
}
