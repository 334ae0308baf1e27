// The tab with the use of CPU, memory, disks and network over an hour, a day or a month.
import { loadCharts } from "../../components/charts.js";
import { h } from "../../components/dom.js";
import { card } from "../../components/parts.js";
import { get, vmPath } from "../../http.js";
import { t } from "../../i18n.js";
import { loadError, poll } from "../../live.js";
import { currentPlace, setQuery } from "../../router.js";

const RANGES = ["hour", "day", "month"];

export function graphsTab(id) {
  let range = RANGES.find((name) => name === currentPlace().query.get("range")) ?? RANGES[0];
  let [charts, refresh, memoryBytes] = [null, null, 0];
  const error = loadError();
  const note = h("p", { class: "no-rows" }, t("loading"));
  const grid = h("div", { class: "graphs", hidden: true });
  const buttons = RANGES.map((name) => h("button", { type: "button", onclick: () => choose(name) }, t(`range.${name}`)));
  const switcher = h("div", { class: "switch", role: "group", "aria-label": t("graph.range") }, buttons);
  const element = card({ title: t("graph.title"), buttons: switcher }, error.element, note, grid);

  function choose(name) {
    range = name;
    setQuery({ range });
    refresh();
  }

  function load() {
    buttons.forEach((button, n) => button.setAttribute("aria-pressed", String(RANGES[n] === range)));
    return Promise.all([get(`${vmPath(id)}/metrics`, { range }), loadCharts()]);
  }

  function show([metrics, makeCharts]) {
    const hasData = metrics.memory_bytes.concat(metrics.cpu_percent).some((value) => value !== null);
    error.clear();
    note.textContent = t("graph.none");
    [note.hidden, grid.hidden] = [hasData, !hasData];
    if (hasData && !charts) {
      charts = makeCharts(grid, () => memoryBytes);
      addEventListener("hashchange", charts.end, { once: true });
    }
    charts?.show(metrics);
  }

  function update(vm) {
    memoryBytes = vm.memory_mb * 2 ** 20;
    refresh ??= poll(element, { load, show, fail: (problem) => error.show(problem, Boolean(charts)) });
  }
  return { element, update };
}
