// Draws metrics with uPlot. `graphs` loads this file when it has data.
import { language, number, t } from "../i18n.js";
import { loadLibrary } from "../libraries.js";
import { h } from "./dom.js";

const HEIGHT = 150;
const COMPACT_HEIGHT = 120;
// The marks of events stand above the plot, where they cover no curve.
const MARKS_HEIGHT = 22;
const DAY_S = 86_400;
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];
const BYTE_STEPS = Array.from({ length: 50 }, (_, n) => 2 ** n);

function size(value) {
  const power = Math.min(BYTE_UNITS.length - 1, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return `${number(value / 1024 ** power, 1)} ${BYTE_UNITS[power]}`;
}
const rate = (value) => `${size(value)}/s`;
const percent = (value) =>
  new Intl.NumberFormat(language(), { style: "percent", maximumFractionDigits: 1 }).format(value / 100);
const formatTime = (seconds, parts) =>
  new Intl.DateTimeFormat(language(), { hourCycle: "h23", ...parts }).format(seconds * 1000);

// `least`: the lowest top of the axis, so that noise does not look like load. Memory ends at its size.
const CHARTS = [
  { title: "graph.cpu", fields: ["cpu_percent"], waits: ["io_wait_percent", "steal_percent"], format: percent, least: 100, axisWidth: 52 },
  { title: "graph.memory", fields: ["memory_bytes"], format: size, least: 2 ** 26, isMemory: true, steps: BYTE_STEPS, axisWidth: 72 },
  { title: "graph.disk", fields: ["read_bytes_s", "written_bytes_s"], format: rate, least: 2 ** 16, steps: BYTE_STEPS },
  { title: "graph.network", fields: ["received_bytes_s", "sent_bytes_s"], format: rate, least: 2 ** 12, steps: BYTE_STEPS },
];

// The lines of a chart, in their order. The legend in base.css has the same.
const LINES = [{ token: "--accent" }, { token: "--ink-soft", dash: [4, 3] }, { token: "--ink", dash: [1.5, 2.5] }];

/** A canvas cannot use a token, so the browser resolves it for the present theme. */
function colourOf(probe, token) {
  probe.style.setProperty("color", `var(${token})`);
  return getComputedStyle(probe).color;
}

/** The indexes of values between two gaps, which no line would show. */
const loneValues = (plot, series) =>
  plot.data[series].flatMap((value, n, all) => (value !== null && all[n - 1] == null && all[n + 1] == null ? n : []));

function timeLabels(plot, times, axis, space, step) {
  const dayParts = step >= 28 * DAY_S ? { month: "short" } : { day: "numeric", month: "short" };
  return times.map((seconds) => formatTime(seconds, step >= DAY_S ? dayParts : { hour: "2-digit", minute: "2-digit" }));
}

/** The step of the legend. The days of a year are those of UTC, and have no time of day. */
function stepText(at, [first, second]) {
  return formatTime(at, { dateStyle: "medium", ...(second - first >= DAY_S ? { timeZone: "UTC" } : { timeStyle: "short" }) });
}

function plotOptions({ fields, format, least, steps, isMemory, axisWidth = 80 }, probe, memoryBytes) {
  const top = (max) => {
    const limit = (isMemory && memoryBytes()) || least;
    return max > limit ? max * 1.1 : limit;
  };
  const colour = (token) => () => colourOf(probe, token);
  const font = `12px ${getComputedStyle(probe).fontFamily}`;
  const axis = { font, stroke: colour("--ink-faint"), ticks: { show: false }, grid: { stroke: colour("--hair"), width: 1 } };
  // Without the pointer, the legend has the latest value.
  const shownAt = (plot, index) => index ?? plot.data[1].findLastIndex((value) => value !== null);
  const legendValue = (text) => (plot, _, series, index) => {
    const value = plot.data?.[1] && plot.data[series][shownAt(plot, index)];
    return value === null || value === undefined ? "–" : text(value, plot.data[0]);
  };
  return {
    width: 300,
    height: HEIGHT,
    padding: [MARKS_HEIGHT, null, null, null],
    cursor: { y: false, drag: { x: false, y: false } },
    scales: { y: { range: (plot, min, max) => [0, top(max)] } },
    axes: [
      { ...axis, size: 28, space: 56, values: timeLabels },
      { ...axis, size: axisWidth, space: 24, values: (plot, values) => values.map(format), ...(steps && { incrs: steps }) },
    ],
    series: [
      { label: t("graph.time"), value: legendValue(stepText) },
      ...fields.map((field, n) => ({
        label: t(`series.${field}`),
        stroke: colour(LINES[n].token),
        dash: LINES[n].dash,
        width: 1.5,
        points: { show: false, filter: loneValues, size: 4, fill: colour(LINES[n].token) },
        value: legendValue(format),
      })),
    ],
  };
}

/**
 * Returns a function that fills an element with the charts, and returns {show(metrics), end()}. `hasWaits`: the chart of
 * the CPU also shows I/O wait and steal. `onDraw(plot, n)` is called after each drawing of the nth chart.
 */
export async function loadCharts() {
  const { default: Plot } = await loadLibrary("uPlot", "uplot/uPlot.esm.js", "uplot/uPlot.min.css");
  return (grid, memoryBytes, { isCompact = false, hasWaits = false, onDraw = () => {} } = {}) => {
    const height = isCompact ? COMPACT_HEIGHT : HEIGHT;
    const probe = grid.appendChild(h("span", { hidden: true }));
    const charts = CHARTS.map((chart) => ({ ...chart, fields: [...chart.fields, ...((hasWaits && chart.waits) || [])] }));
    const plots = charts.map((chart, n) => {
      const figure = grid.appendChild(h("figure", {}, h("figcaption", {}, t(chart.title))));
      const options = { ...plotOptions(chart, probe, memoryBytes), hooks: { draw: [(plot) => onDraw(plot, n)] } };
      return new Plot(options, [[], ...chart.fields.map(() => [])], figure);
    });
    const redraw = () => {
      for (const plot of plots) plot.setSize({ width: plot.root.parentElement.clientWidth || 300, height });
    };
    const [resizes, themes] = [new ResizeObserver(redraw), new MutationObserver(redraw)];
    const systemTheme = matchMedia("(prefers-color-scheme: dark)");
    resizes.observe(grid);
    themes.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    systemTheme.addEventListener("change", redraw);
    return {
      show(metrics) {
        const valuesOf = (field) => metrics[field] ?? metrics.times.map(() => null);
        plots.forEach((plot, n) => plot.setData([metrics.times, ...charts[n].fields.map(valuesOf)]));
      },
      end() {
        resizes.disconnect();
        themes.disconnect();
        systemTheme.removeEventListener("change", redraw);
        for (const plot of plots) plot.destroy();
      },
    };
  };
}
