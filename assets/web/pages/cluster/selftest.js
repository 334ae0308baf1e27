// The page of the acceptance test: starts it, and shows the steps of each node while it runs and afterwards.
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { withDocumentation } from "../../components/documentation_link.js";
import { h } from "../../components/dom.js";
import { confirm, errorBox } from "../../components/forms/dialog.js";
import { checkbox } from "../../components/forms/fields.js";
import { liveAnswer } from "../../components/live_answer.js";
import { saveFile } from "../../components/save_file.js";
import { serverText } from "../../components/server_text.js";
import { stateMark } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get, send } from "../../http.js";
import { findText, loadTexts, number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";

await loadTexts("upkeep");

const PATH = "/v1/selftest/cluster";
const TABLES = ["selftest_run", "selftest_step", "selftest_object", "node_release", "member", "network"];
const RUN_KINDS = { running: "work", cleaning: "work", passed: "ok", failed: "fault", incomplete: "attn" };
// The states of `stateMark` that have the fitting shapes.
const STEP_MARKS = { running: "working", passed: "done", failed: "failed", "left-out": "stopped", postponed: "attention" };

/** Ask whether to run the test, and on which of these public `networks`. */
export function start(networks) {
  const chosen = (fields) => fields.getAll("network");
  confirm({
    title: t("selftest.start.title"),
    button: t("selftest.start.do"),
    body: [
      h("p", {}, t("selftest.start.say")),
      networks.length > 0 && h("p", {}, t("selftest.start.public")),
      ...networks.map((name) => checkbox(name, { name: "network", value: name })),
    ],
    equivalent: (fields) => ({
      line: ["girginosvm selftest --cluster", ...chosen(fields).map((name) => `--network ${name}`)].join(" "),
      method: "POST",
      path: PATH,
      body: { networks: chosen(fields) },
    }),
    action: (fields) => send("POST", PATH, { networks: chosen(fields) }),
  });
}

const showProblem = (problem) => toast(problem.message, "fault");
const cancel = () => send("POST", `${PATH}/cancel`).catch(showProblem);
const saveReport = () =>
  get(`${PATH}/report`).then(
    (report) => saveFile(`selftest-${report.started_at.slice(0, 10)}.json`, JSON.stringify(report, null, 2)),
    showProblem,
  );

function buttons({ state, ended_at: endedAt, public_networks: networks }) {
  const button = (key, onclick, kind = "btn") => h("button", { type: "button", class: kind, onclick }, t(key));
  const mayStart = state === "never" || endedAt;
  return h(
    "div",
    { class: "btns" },
    mayStart && writeButton(button("selftest.start", () => start(networks), "btn primary")),
    state === "running" && writeButton(button("selftest.cancel", cancel)),
    endedAt && button("selftest.save", saveReport),
  );
}

function changeText({ node, what, before, now }) {
  return now
    ? t("selftest.change.version", { node, what: t(`selftest.version.${what}`), before, now })
    : t(`selftest.change.${what === "added" ? "added" : "removed"}`, { node });
}

function notes(result) {
  const { state, changes, leftovers } = result;
  if (state === "never") return [statusNote("unknown", t("selftest.state.never"))];
  const isPartial = result.only_steps?.length > 0;
  const changeList = changes.map((change) => h("p", {}, changeText(change)));
  return [
    statusNote(RUN_KINDS[state], t(`selftest.state.${state}`), time(result.ended_at ?? result.started_at), isPartial && h("p", {}, t("selftest.partial"))),
    changes.length > 0 && statusNote("attn", t("selftest.changed"), "", changeList),
    result.ended_at && leftovers.length > 0 && statusNote("attn", t("selftest.leftovers"), leftovers.join(", ")),
  ].filter(Boolean);
}

function stepLine(step, withNode) {
  const subject = findText(`selftest.subject.${step.subject.replace(/^\((\w+)\)$/, "own-$1")}`) ?? step.subject;
  const parts = [withNode && step.node, t(`selftest.step.${step.step}`), subject, step.peer && `→ ${step.peer}`];
  return h(
    "li",
    {},
    h("span", { class: "mark-cell" }, stateMark(STEP_MARKS[step.state], t(`selftest.result.${step.state}`))),
    h(
      "div",
      { class: "grow" },
      h("b", { class: "strong" }, parts.filter(Boolean).join(" · ")),
      serverText(step.said, step.says, "secondary"),
      step.denials.map((denial) =>
        h("p", { class: "muted" }, denial.startsWith("AppArmor: ") ? "" : "SELinux: ", h("code", {}, denial)),
      ),
      serverText(step.next_said, step.next, "muted"),
    ),
  );
}

/** The steps of a node. They are folded, since what needs attention is listed above them. */
function hostSection(host, steps, openHosts) {
  const versions = ["kernel", "qemu", "libvirt", "release"].map((name) => `${t(`selftest.version.${name}`)} ${host[name]}`);
  const passed = steps.filter((step) => step.state === "passed").length;
  const applying = steps.filter((step) => step.state !== "left-out").length;
  const ontoggle = ({ target }) => openHosts[target.open ? "add" : "delete"](host.name);
  return h(
    "section",
    { class: "section selftest-host" },
    h("div", { class: "section-head" }, h("h2", {}, host.name)),
    h("p", { class: "secondary pad" }, [host.os, ...versions].join(" · ")),
    h(
      "details",
      { open: openHosts.has(host.name), ontoggle },
      h("summary", { class: "secondary pad" }, t("selftest.steps", { n: number(passed), all: number(applying) })),
      h(
        "ul",
        { class: "lines" },
        steps.map((step) => stepLine(step, false)),
      ),
    ),
  );
}

function sections({ hosts, steps }, openHosts) {
  const group = (key, states) => {
    const lines = steps.filter((step) => states.includes(step.state)).map((step) => stepLine(step, true));
    const heading = h("div", { class: "section-head" }, h("h2", {}, t(key)));
    return lines.length > 0 && h("section", { class: "section" }, heading, h("ul", { class: "lines" }, lines));
  };
  const byNode = Map.groupBy(steps, (step) => step.node);
  return [
    group("selftest.problems", ["failed", "postponed"]),
    group("selftest.now", ["running"]),
    ...hosts.map((host) => hostSection(host, byNode.get(host.name) ?? [], openHosts)),
  ].filter(Boolean);
}

/** The page. */
export function selftestPage() {
  const error = errorBox();
  const actions = h("div");
  const state = h("div", { class: "page-notes", role: "status" });
  const body = h("div", { class: "sections loaded-list" });
  const openHosts = new Set();
  function show(result) {
    error.clear();
    replaceKeepingFocus(actions, [buttons(result)]);
    state.replaceChildren(...notes(result));
    replaceKeepingFocus(body, sections(result, openHosts));
  }
  const live = isAllowed("selftest.read") ? liveAnswer(PATH, TABLES, show, (problem) => error.show(problem)) : null;
  if (!live) state.append(statusNote("unknown", t("selftest.admins")));
  const heading = h(
    "div",
    { class: "head" },
    h("h1", { class: "same" }, t("selftest.title")),
    h("p", { class: "secondary" }, withDocumentation(t("selftest.say"), "start/acceptance-test")),
  );
  return {
    element: h("div", { class: "page selftest" }, heading, error.box, state, actions, body),
    crumbs: () => [
      [t("place.cluster"), to("cluster")],
      [t("selftest.title"), ""],
    ],
    end: () => live?.end(),
  };
}
