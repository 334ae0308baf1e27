// Installations over SSH that the connected node has started: their steps live, the installer's output, the result.
import { h, shape } from "../../components/dom.js";
import { translatedElement } from "../../components/server_messages.js";
import { stateMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { get } from "../../http.js";
import { errorText, number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { stream } from "../../store.js";

const POLL_MS = 1000;
const IDLE_POLL_MS = 5000;
const STEP_SHAPES = { waiting: "stop", running: "work", done: "ok", failed: "fault" };

const stepLine = ({ name, state, progress }) =>
  h(
    "li",
    { class: state === "waiting" ? "muted" : "" },
    shape(STEP_SHAPES[state] ?? "unknown"),
    h("span", {}, t(`installing.${name}`), progress === null ? "" : ` ${number(progress)} %`),
    h("span", { class: "screen-reader-only" }, t(`stepped.${state}`)),
  );

const titleOf = ({ address, port }) => (port === 22 ? address : t("install.port", { address, port }));

function card(installation, isOpen, retry) {
  const { problem, node, output, witness, started_at: startedAt, state } = installation;
  return h(
    "li",
    { class: "installation" },
    h(
      "div",
      { class: "installation-head" },
      h("b", { class: "strong" }, titleOf(installation)),
      witness && h("span", { class: "tag" }, t("member.witness")),
      stateMark(state === "running" ? "working" : state),
      h("span", { class: "end muted" }, installation.actor, " · ", time(startedAt)),
    ),
    h("ol", { class: "installation-steps" }, installation.steps.map(stepLine)),
    problem &&
      h(
        "div",
        { class: "status-note fault" },
        shape("fault"),
        h(
          "div",
          {},
          h("p", {}, h("b", {}, errorText(problem))),
          problem.hint && h("p", {}, translatedElement(problem.hint_said, problem.hint)),
          h("button", { type: "button", class: "btn compact", onclick: () => retry(installation) }, t("install.again")),
        ),
      ),
    node && h("p", { class: "small" }, h("a", { class: "link", href: to("nodes", node) }, t("install.node", { node }))),
    output.length > 0 &&
      h(
        "details",
        { open: isOpen },
        h("summary", {}, t("install.output")),
        h("pre", { tabindex: "0", lang: "en" }, output.join("\n")),
      ),
  );
}

/**
 * The section, hidden while there are none. `retry(installation)` fills the form for a failed one; `showUnavailable`
 * gets the reason why this node can install no others, or null. `refresh()` shows a new one at once, `end()` stops.
 */
export function installations({ retry, showUnavailable }) {
  const list = h("ul", { class: "installations" });
  const element = h(
    "section",
    { class: "section", hidden: true, "aria-label": t("install.list") },
    h("div", { class: "section-head" }, h("h2", {}, t("install.list")), h("span", {}, stream.node)),
    list,
  );
  const drawn = new Map(); // by id: {fingerprint, line}
  let timer = 0;
  let hasEnded = false;
  function draw(items) {
    element.hidden = !items.length;
    const lines = items.map((installation) => {
      const before = drawn.get(installation.id);
      const fingerprint = JSON.stringify(installation);
      if (before?.fingerprint === fingerprint) return before.line;
      const isOpen = before?.line.querySelector("details")?.open ?? false;
      const line = card(installation, isOpen, retry);
      drawn.set(installation.id, { fingerprint, line });
      return line;
    });
    if (lines.length !== list.children.length || lines.some((line, n) => list.children[n] !== line))
      list.replaceChildren(...lines);
  }
  async function refresh() {
    clearTimeout(timer);
    // While the node restarts its services, the last known state stays.
    const answer = await get("/v1/installations").catch(() => null);
    if (hasEnded) return;
    if (answer) {
      draw(answer.items);
      showUnavailable(answer.unavailable);
    }
    clearTimeout(timer);
    timer = setTimeout(refresh, answer?.items.some(({ state }) => state === "running") ? POLL_MS : IDLE_POLL_MS);
  }
  refresh();
  return {
    element,
    refresh,
    end() {
      hasEnded = true;
      clearTimeout(timer);
    },
  };
}
