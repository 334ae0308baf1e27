// The state of the last update and of its nodes, with the decisions that it leaves to an administrator.
import { section } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, tag } from "../../components/lists/entry_lines.js";
import { progressBar } from "../../components/progress.js";
import { serverText } from "../../components/server_text.js";
import { stateMark } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { time } from "../../components/time.js";
import { dateTime, findText, number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { stream } from "../../store.js";
import { changeButton } from "../vm/vm_dialog.js";

const RUNNING = ["checking", "installing"];
const SHAPES = { checking: "work", installing: "work", stopped: "fault", installed: "attn", abandoned: "stop" };
const NODE_MARKS = {
  idle: "waiting",
  pending: "working",
  ready: "waiting",
  turn: "working",
  done: "done",
  failed: "failed",
};

/** Whether the last update has not ended, so that no other one can begin. */
export const isOpen = ({ state }) => [...RUNNING, "stopped", "installed"].includes(state);

const releasesOf = (status) => ({ old: status.from_release, new: status.to_release });

function decisions(status) {
  const button = (key, action, options) =>
    changeButton(t(key), "update.apply", () => keyedDialog(action, key, releasesOf(status), options));
  const isStopped = Boolean(status.code);
  const withForce = { formOptions: { overrides: { force: named("update-force") } } };
  return [
    isStopped && button("update-resume", "ResumeUpdate", withForce),
    status.state === "installed" && button("update-confirm", "ConfirmUpdate"),
    status.can_roll_back && button("update-rollback", "RollBackUpdate", { danger: true }),
    (isStopped || RUNNING.includes(status.state)) && button("update-abandon", "AbandonUpdate", { danger: true }),
  ].filter(Boolean);
}

function titleOf({ state, rollback }) {
  const key = rollback && findText(`update.back.${state}`) ? `update.back.${state}` : `update.is.${state}`;
  return findText(key) ? key : "update.is.other";
}

function meter(nodes) {
  const involved = nodes.filter((node) => node.state);
  const done = involved.filter((node) => node.state === "done").length;
  const [bar] = progressBar((100 * done) / (involved.length || 1));
  const text = t("update.nodes-done", { done: number(done), all: number(involved.length) });
  return h("span", { class: "progress" }, bar, h("span", { class: "percent" }, text));
}

/** A note about the last update; nothing if there was none. */
export function updateNote(status) {
  if (status.state === "none") return null;
  const { code, held_until: heldUntil, backup } = status;
  const buttons = decisions(status);
  const heldWords = { ...releasesOf(status), level: status.level };
  const help = { class: "link", href: `/problems/${encodeURIComponent(code)}`, target: "_blank", rel: "noopener" };
  return statusNote(
    code ? "fault" : (SHAPES[status.state] ?? "ok"),
    t(titleOf(status), { ...releasesOf(status), state: status.state }),
    "",
    serverText(status.why_said, status.why),
    code && h("p", {}, t("update.stopped.say"), " ", h("a", help, t("documentation.more"))),
    heldUntil && h("p", {}, t("update.held", { ...heldWords, time: dateTime(heldUntil) })),
    status.hold && status.state === "installed" && h("p", {}, t("update.held-open", heldWords)),
    isOpen(status) && status.state !== "installed" && meter(status.nodes),
    detail(
      [t("alert.began"), " ", time(status.started_at)],
      backup && [t("update.backup"), " ", h("a", { class: "link", href: to("backups", "center") }, backup)],
    ),
    buttons.length > 0 && h("div", { class: "btns" }, buttons),
  );
}

function nodeLine(node, isInUpdate) {
  const showsState = node.state && (isInUpdate || node.state !== "done");
  return line(
    node.name,
    [
      tag(node.release || t("state.unknown")),
      showsState && stateMark(NODE_MARKS[node.state], findText(`update.node.${node.state}`) ?? node.state),
      !node.reachable && stateMark("away"),
      node.name === stream.node && h("span", { class: "muted" }, t("update.here")),
    ],
    [
      showsState && node.step && detail(findText(`update.step.${node.step}`) ?? node.step),
      showsState && serverText(node.why_said, node.why, node.state === "failed" ? "bad" : "muted"),
    ],
  );
}

/** A node as it is shown. Its row keeps its last state when the update no longer acts on it. */
function asShown(node, { state }) {
  if (state === "abandoned" && node.state !== "turn") return { ...node, state: "" };
  const isIdle = node.state === "pending" && (state === "stopped" || !node.reachable);
  return isIdle ? { ...node, state: "idle", step: "" } : node;
}

/** Each node with its release, and what it does in the update. */
export function nodesSection(status) {
  const lines = status.nodes.map((node) => nodeLine(asShown(node, status), isOpen(status)));
  const element = section(t("place.nodes"), lines);
  element.classList.add("update-nodes");
  return element;
}
