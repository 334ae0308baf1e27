// The result of one action for each of several VMs.
import { get } from "../http.js";
import { errorText, number, t } from "../i18n.js";
import { to } from "../router.js";
import { rowsOf, watch, watchStream } from "../store.js";
import { h, shape } from "./dom.js";
import { errorBox } from "./forms/dialog.js";
import { isWaiting } from "./status.js";

const SHAPES = { queued: "unknown", running: "work", done: "ok", skipped: "stop", failed: "fault" };
const RELOAD_PAUSE_MS = 300;

/** A deleted VM has no page. */
const vmLink = ({ id, name }) =>
  rowsOf("vms").has(id) ? h("a", { class: "link", href: to("machines", id) }, name) : h("span", {}, name);

function resultText({ vm, name, node, state, problem, refusal }) {
  if (problem) return errorText({ ...problem, detail_said: refusal?.detail_said });
  return state === "running" && isWaiting(rowsOf("vms").get(vm) ?? {}) ? t("said.waits", { name, node }) : undefined;
}

/**
 * A line for each VM, below the count of each state. Returns {element, show(vm, state, text), follow(batch)}. `follow`
 * shows the results of the operation `batch`, and keeps them current while the element is on the page.
 */
export function resultList(label) {
  const lines = new Map();
  const counts = Object.fromEntries(Object.keys(SHAPES).map((state) => [state, 0]));
  const error = errorBox();
  const summary = h("p", { role: "status" }, t("loading"));
  const list = h("ul", { class: "lines bulk-results", tabindex: "0", "aria-label": label });
  const element = h("div", {}, error.box, summary, list);
  let isSummaryStale = false;

  function drawSummary() {
    isSummaryStale = false;
    const present = Object.entries(counts).filter(([, n]) => n);
    summary.textContent = present.map(([name, n]) => `${t(`outcome.${name}`)}: ${number(n)}`).join(" · ");
  }

  function show(vm, state, text = t(`outcome.${state}`)) {
    if (!lines.has(vm.id)) lines.set(vm.id, { line: list.appendChild(h("li")) });
    const entry = lines.get(vm.id);
    const { line } = entry;
    // An unchanged line keeps the focus.
    const fingerprint = `${state} ${rowsOf("vms").has(vm.id)} ${text}`;
    if (entry.fingerprint === fingerprint) return;
    entry.fingerprint = fingerprint;
    if (line.dataset.state) counts[line.dataset.state] -= 1;
    counts[state] += 1;
    line.dataset.state = state;
    line.replaceChildren(shape(SHAPES[state]), vmLink(vm), h("span", { class: "grow" }, text));
    if (!isSummaryStale) queueMicrotask(drawSummary);
    isSummaryStale = true;
  }

  function follow(batch) {
    let [results, timer, lastRequest] = [null, 0, 0];
    const hasEnded = () => results?.every((result) => result.state !== "running");
    function draw() {
      for (const result of results ?? []) show({ id: result.vm, name: result.name }, result.state, resultText(result));
    }
    async function load() {
      timer = 0;
      const request = (lastRequest += 1);
      const answer = await get(`/v1/operations/${encodeURIComponent(batch)}/results`).catch((problem) => problem);
      if (request !== lastRequest) return;
      if (answer instanceof Error) return error.show(answer);
      error.clear();
      results = answer.items;
      draw();
    }
    const stops = [
      watch("vms", draw),
      watchStream((type, data) => {
        if (!element.isConnected) return stops.forEach((stop) => stop());
        if (hasEnded() || (type === "change" && !data.tables.includes("operation"))) return;
        timer ||= setTimeout(load, RELOAD_PAUSE_MS);
      }),
    ];
    load();
  }

  return { element, show, follow };
}
