// Marks above the graphs: failovers, recoveries, migrations and backups, each with a text on hover and focus.
import { get } from "../http.js";
import { dateTime, loadTexts, number, t } from "../i18n.js";
import { h, icon, shape } from "./dom.js";
import { eventText } from "./server_messages.js";

await loadTexts("graphs");

// Marks share a button if theirs would overlap.
const BUTTON_PX = 24;
const MAX_LINES = 4;
// The most important kind comes first. A button has the sign of its most important mark.
const SIGNS = {
  failover: () => shape("fault"),
  recovery: () => shape("attn"),
  migration: () => icon("right"),
  backup: () => icon("backups"),
};
const KINDS = Object.keys(SIGNS);
const byImportance = (a, b) => KINDS.indexOf(a.kind) - KINDS.indexOf(b.kind) || b.x - a.x;

/** The marks of the VM or node at `path`: {marks, remark}. The graphs are worth showing without them. */
export async function loadMarks(path, range) {
  const answer = await get(`${path}/marks?range=${range}`).catch(() => null);
  if (!answer) return { marks: [], remark: t("marks.failed") };
  const remark = answer.searched_since ? t("marks.since", { time: dateTime(answer.searched_since) }) : "";
  return { marks: answer.items.filter((mark) => KINDS.includes(mark.kind)), remark };
}

/** The marks within a plot, in groups that are at least a button apart. Each mark gets `x`, its place in pixels. */
function groupsOf(marks, plot) {
  const [times, width] = [plot.data[0], plot.over.clientWidth];
  const groups = [];
  for (const mark of marks) {
    const seconds = Date.parse(mark.at) / 1000;
    if (times.length < 2 || !width || seconds < times[0]) continue;
    // The axis ends where the present step begins.
    const x = Math.round(Math.min(width, plot.valToPos(seconds, "x")));
    if (!groups.length || x - groups.at(-1).x >= BUTTON_PX) groups.push({ x, marks: [] });
    groups.at(-1).marks.push({ ...mark, x });
  }
  return groups;
}

function lineOf(mark) {
  const kind = t(`marks.kind.${mark.kind}`);
  const values = { kind, n: number(mark.count), time: dateTime(mark.at), text: eventText(mark) };
  return t(mark.count > 1 ? "marks.several" : "marks.one", values);
}

function placed(element, x) {
  element.style.setProperty("--x", `${x}px`);
  return element;
}

/** The button of a group and its text. Only those of the first graph are reached by keys, since all have the same. */
function groupElements({ x, marks }, isFirstGraph) {
  const sorted = marks.toSorted(byImportance);
  const rest = sorted.slice(MAX_LINES).reduce((sum, mark) => sum + mark.count, 0);
  const lines = [...sorted.slice(0, MAX_LINES).map(lineOf), rest > 0 && t("marks.more", { n: number(rest) })].filter(Boolean);
  const access = isFirstGraph ? { "aria-label": lines.join("; ") } : { tabindex: "-1", "aria-hidden": "true" };
  const note = h("div", { class: "float graph-note", "aria-hidden": "true", hidden: true }, lines.map((line) => h("p", {}, line)));
  const show = (isShown) => () => (note.hidden = !isShown);
  function closeOnEscape(event) {
    if (event.key !== "Escape" || note.hidden) return;
    note.hidden = true;
    event.stopPropagation();
  }
  const listeners = { onmouseenter: show(true), onfocus: show(true), onclick: show(true), onkeydown: closeOnEscape };
  const attributes = { type: "button", class: "graph-mark", onmouseleave: show(false), onblur: show(false) };
  const rules = sorted[0].kind === "backup" ? [] : [placed(h("span", { class: "graph-rule" }), sorted[0].x)];
  return [...rules, placed(h("button", { ...attributes, ...listeners, ...access }, SIGNS[sorted[0].kind]()), x), note];
}

/** Draw `marks` into a plot of uPlot. They are replaced only if they differ, and the focus keeps its place. */
export function drawMarks(plot, marks, isFirstGraph) {
  const layer = plot.over.querySelector(".graph-marks") ?? plot.over.appendChild(h("div", { class: "graph-marks" }));
  const groups = groupsOf(marks, plot);
  const fingerprint = JSON.stringify(groups.map((group) => group.marks.map(({ x, at, count }) => [x, at, count])));
  if (layer.dataset.fingerprint === fingerprint) return;
  layer.dataset.fingerprint = fingerprint;
  const focused = [...layer.querySelectorAll("button")].indexOf(document.activeElement);
  layer.replaceChildren(...groups.flatMap((group) => groupElements(group, isFirstGraph)));
  layer.querySelectorAll("button")[focused]?.focus({ preventScroll: true });
}
