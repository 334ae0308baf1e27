// The present load of a VM in four figures, each with a small graph of the last hour, and its uptime.
import { h, svg } from "../../components/dom.js";
import { rate, uptime } from "../../components/load_texts.js";
import { isStale } from "../../components/status.js";
import { presentMemory, presentVcpu } from "../../components/vm_size.js";
import { get } from "../../http.js";
import { bytes, mebibytes, number, percent, t } from "../../i18n.js";
import { seesCluster } from "../../permissions.js";
import { path } from "./vm_actions.js";
import { tabAddress } from "./vm_navigation.js";

const REFRESH_MS = 10_000;
// The history gets one value a minute.
const HISTORY_MS = 60_000;
const [WIDTH, HEIGHT] = [240, 36];

const rates = (key, first, second) => (_, load) =>
  load && t(key, { first: rate(load[first]), second: rate(load[second]) });

// A figure is the sum of its `fields`. `top(vm)`: the lowest top of its graph, so that noise does not look like load.
const FIGURES = [
  {
    title: "graph.cpu",
    fields: ["cpu_percent"],
    format: (value) => percent(value / 100),
    top: () => 100,
    note: (vm) => t("vm-load.of", { all: `${number(presentVcpu(vm))} vCPU` }),
  },
  {
    title: "graph.memory",
    fields: ["memory_bytes"],
    format: bytes,
    top: (vm) => presentMemory(vm) * 2 ** 20,
    note: (vm) => t("vm-load.of", { all: mebibytes(presentMemory(vm)) }),
  },
  {
    title: "graph.disk",
    fields: ["read_bytes_s", "written_bytes_s"],
    format: rate,
    top: () => 2 ** 20,
    note: rates("vm-load.disk", "read_bytes_s", "written_bytes_s"),
  },
  {
    title: "graph.network",
    fields: ["received_bytes_s", "sent_bytes_s"],
    format: rate,
    top: () => 2 ** 16,
    note: rates("vm-load.network", "received_bytes_s", "sent_bytes_s"),
  },
];

const total = (values) => (values.includes(null) ? null : values.reduce((sum, value) => sum + value, 0));

/** The outline of a graph, with a gap for each null. A value between two gaps becomes a dot. */
function outline(values, top) {
  const x = (n) => ((n * WIDTH) / Math.max(1, values.length - 1)).toFixed(1);
  const y = (value) => (HEIGHT - 1 - (value / top) * (HEIGHT - 2)).toFixed(1);
  const step = (value, n) => ((values[n - 1] ?? null) === null ? `M${x(n)} ${y(value)}h0` : `L${x(n)} ${y(value)}`);
  return values.map((value, n) => (value === null ? "" : step(value, n))).join("");
}

/** Returns {element, show(vm, load, history)}. The element stays, so that it keeps the focus. */
function figure({ title, fields, format, top, note }) {
  const [value, below, line] = [h("b", { class: "num" }), h("span", { class: "muted small" }), svg("path")];
  const box = {
    class: "vm-graph",
    viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
    preserveAspectRatio: "none",
    "aria-hidden": "true",
  };
  const element = h(
    "a",
    { class: "vm-tile" },
    h("span", { class: "label" }, t(title)),
    value,
    below,
    svg("svg", box, line),
  );
  function show(vm, load, history) {
    const values = (history?.times ?? []).map((_, n) => total(fields.map((field) => history[field][n])));
    element.href = tabAddress(vm.id, "graphs");
    value.textContent = load ? format(total(fields.map((field) => load[field]))) : "–";
    below.textContent = note(vm, load) ?? "";
    line.setAttribute("d", outline(values, Math.max(top(vm), ...values)));
  }
  return { element, show };
}

const hasLoad = (vm) => ["running", "paused", "stopping"].includes(vm.state) && !isStale(vm);

/** Returns {element, update(vm), end()}. Nothing is requested before the first `update`. */
export function loadSection(id) {
  let [vm, load, history] = [null, null, null];
  let [lastRequest, historyAt] = [0, 0];
  const figures = FIGURES.map(figure);
  const since = h("span", { class: "end" });
  const head = h(
    "div",
    { class: "section-head" },
    h("h3", {}, t("vm-load")),
    h("span", { class: "muted small" }, t("vm-load.say")),
    since,
  );
  const tiles = h("div", { class: "vm-tiles" }, ...figures.map(({ element }) => element));

  function draw() {
    const present = hasLoad(vm) ? load : null;
    for (const { show } of figures) show(vm, present, history);
    const seconds = present?.uptime_s;
    since.textContent = Number.isFinite(seconds) ? t("vm-load.uptime", { time: uptime(seconds) }) : "";
  }

  // What cannot be measured is shown as a dash. The note above the section says why.
  async function measure() {
    const request = (lastRequest += 1);
    const isHistoryOld = !isStale(vm) && Date.now() - historyAt >= HISTORY_MS;
    const [loads, past] = await Promise.all([
      hasLoad(vm) && get(seesCluster() ? `/v1/nodes/${encodeURIComponent(vm.node)}/load` : "/v1/load?count=100000").catch(() => null),
      isHistoryOld && get(`${path(vm)}/metrics?range=hour`).catch(() => null),
    ]);
    if (request !== lastRequest) return;
    load = loads?.items?.find((item) => item.id === id) ?? null;
    if (past) [history, historyAt] = [past, Date.now()];
    draw();
  }

  const clock = setInterval(() => vm && !document.hidden && measure(), REFRESH_MS);
  return {
    element: h("section", { class: "section vm-load" }, head, tiles),
    update(next) {
      const hasChanged = !vm || vm.node !== next.node || vm.state !== next.state;
      vm = next;
      draw();
      if (hasChanged) measure();
    },
    end() {
      clearInterval(clock);
      lastRequest += 1;
    },
  };
}
