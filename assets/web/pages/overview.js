// The overview: one list of what needs attention, then the nodes, free capacity, the load, and the last hour's events.
import { ATTENTION_LISTS, attentionItems } from "../attention.js";
import { RANKS, watchIncident } from "../attention_causes.js";
import { watchCluster } from "../cluster_state.js";
import { capacity, capacityBar, memoryCapacity, vcpuCapacity } from "../components/capacity.js";
import { replaceKeepingFocus } from "../components/detail_panel.js";
import { h, shape } from "../components/dom.js";
import { actorText, eventElement } from "../components/server_messages.js";
import { runningText } from "../components/status.js";
import { time } from "../components/time.js";
import { watchHostLoad, watchLoad } from "../host_load.js";
import { bytes, number, t } from "../i18n.js";
import { to } from "../router.js";
import { loadState, rowsOf, stream, watch, watchStream } from "../store.js";
import { watchChecklist } from "./checklist/checklist.js";
import { busiestSection, clusterGraphs, isReachable, nodesSection, sectionHead } from "./overview_load.js";

const RECENT_MS = 3_600_000;
const BUSIEST_VMS = 5;
const MAX_EVENTS = 12;
const MAX_ATTENTION_ITEMS = 20;
const MAX_CONSEQUENCES = 6;

const rowsIn = (kind) => [...rowsOf(kind).values()];
const moreLine = (n) => n > 0 && h("li", { class: "muted more" }, t("squares.more", { n: number(n) }));

/** It is green only if the checklist is known to have no open line. */
const allClear = (open) => h("p", { class: "all-clear" }, shape(open === 0 ? "ok" : "stop"), t("over.calm"));

/** The one list: what fails or runs, then the open lines of the checklist, then remarks. Its first step is blue. */
function attentionSection(checklist) {
  const items = attentionItems(stream.halted);
  const listed = items.slice(0, MAX_ATTENTION_ITEMS);
  const [urgent, remarks] = [false, true].map((isRemark) => listed.filter((item) => (item.kind === "unknown") === isRemark));
  const isBusy = items.some((item) => item.isOutage || item.rank === RANKS.run);
  const { rows, fold } = checklist.content({ isBusy, hasNextStep: !urgent.length });
  const line = (item) => attentionLine(item, item === urgent[0]);
  return h(
    "section",
    { class: "section next-steps" },
    sectionHead(t("over.needs")),
    !items.length && allClear(checklist.openCount()),
    items.length + rows.length > 0 &&
      h("ul", { class: "attention-list" }, urgent.map(line), moreLine(items.length - listed.length), rows, remarks.map(line)),
    fold,
  );
}

function attentionLine({ kind, title, why, text, address, aside, consequences }, isNext) {
  const link = aside && [" ", h("a", { class: "link", href: aside.address }, aside.text)];
  return h(
    "li",
    {},
    shape(kind),
    h("div", {}, h("b", { class: "strong" }, title), why && h("p", { class: "secondary" }, why, link)),
    h("a", { class: `btn compact${isNext ? " primary" : ""}`, href: address }, text),
    consequences.length > 0 &&
      h(
        "ul",
        { class: "consequences", "aria-label": t("need.consequences") },
        consequences.slice(0, MAX_CONSEQUENCES).map(consequenceLine),
        moreLine(consequences.length - MAX_CONSEQUENCES),
      ),
  );
}

const consequenceLine = ({ title, why, address }) =>
  h("li", {}, h("a", { class: "link", href: address }, title), why && h("span", { class: "secondary" }, ` · ${why}`));

/** A pool without its part on other nodes than these. */
const poolOn = (pool, nodes) =>
  withParts(pool, pool.nodes.filter((part) => nodes.some(({ id, name }) => [id, name].includes(part.node))));

/** A pool with the sums of only these parts. The space of a shared one is no sum. */
export function withParts(pool, parts) {
  if (pool.shared || parts.length === pool.nodes.length) return pool;
  const sum = (field) => parts.reduce((total, part) => total + part[field], 0);
  const capacityBytes = sum("capacity_bytes");
  return {
    ...pool,
    capacity_bytes: capacityBytes,
    free_bytes: sum("free_bytes"),
    booked_bytes: sum("booked_bytes"),
    reserved_bytes: (pool.reserved_bytes * capacityBytes) / (pool.capacity_bytes || 1),
  };
}

/** The capacity of the nodes that are reachable. */
function capacitySection() {
  const nodes = rowsIn("nodes").filter(isReachable);
  const unreachable = rowsIn("nodes").filter((node) => !isReachable(node));
  return h(
    "section",
    { class: "section" },
    sectionHead(t("over.capacity")),
    unreachable.length > 0 &&
      h(
        "p",
        { class: "capacity-note pad" },
        t("over.capacity.without", { names: unreachable.map((node) => node.name).join(", ") }),
      ),
    nodes.some((node) => node.memory_mb > 0) && [memoryCapacity(nodes), vcpuCapacity(nodes)],
    rowsIn("pools").map((pool) => poolCapacity(poolOn(pool, nodes), t("over.pool.name", { name: pool.name }))),
  );
}

/** How full a storage pool is. */
export function poolCapacity(pool, name) {
  const used = pool.capacity_bytes - pool.free_bytes;
  const line = 1 - pool.reserved_bytes / (pool.capacity_bytes || 1);
  return capacity(
    name,
    bytes(used),
    bytes(pool.capacity_bytes),
    capacityBar(used, pool.capacity_bytes, line, name),
    t("over.pool", {
      booked: bytes(pool.booked_bytes),
      free: bytes(Math.max(0, pool.free_bytes - pool.reserved_bytes)),
    }),
  );
}

function eventsSection() {
  // Sign-ins are not changes, and there are many.
  const isRecent = (event) => Date.now() - Date.parse(event.at) < RECENT_MS;
  const rows = rowsIn("events")
    .filter((event) => isRecent(event) && !event.kind.startsWith("session."))
    .sort((a, b) => b.index - a.index);
  // The store has only the newest events.
  const mayLackSome = loadState("events").hasOlder && rowsIn("events").every(isRecent);
  return h(
    "section",
    { class: "section" },
    sectionHead(
      t("over.hour"),
      rows.length ? (mayLackSome ? t("over.at-least", { n: number(rows.length) }) : number(rows.length)) : "",
      h("a", { class: "link", href: to("events") }, t("over.events")),
    ),
    rows.length
      ? h(
          "ul",
          { class: "log" },
          rows
            .slice(0, MAX_EVENTS)
            .map((event) =>
              h(
                "li",
                {},
                time(event.at),
                h("p", {}, eventElement(event), h("span", { class: "by" }, ` · ${actorText(event)}`)),
              ),
            ),
        )
      : loadState("events").loaded && !mayLackSome && h("p", { class: "muted pad" }, t("ops.quiet")),
  );
}

/** What a redraw would change, apart from times, which stay current by themselves. */
function fingerprintOf(box) {
  const copy = box.cloneNode(true);
  copy.querySelectorAll("time").forEach((element) => element.remove());
  const shapes = [...copy.querySelectorAll(".vm-square, .shape, .btn")];
  return [copy.textContent, ...shapes.map((shape) => shape.getAttribute("class"))].join();
}

/** A part of the page: {element, show(...content)}. It is replaced only if it differs, and keeps the focus. */
function part(props) {
  const element = h("div", props);
  let fingerprint = "";
  function show(...content) {
    const box = h("div", {}, content);
    const newFingerprint = fingerprintOf(box);
    if (newFingerprint !== fingerprint) replaceKeepingFocus(element, [...box.childNodes]);
    fingerprint = newFingerprint;
  }
  return { element, show };
}

/** The page. */
export function overviewPage() {
  const head = part({ class: "head" });
  const [attention, nodes, busiest, room, events] = Array.from({ length: 5 }, () => part());
  const body = h("div", { class: "stack" }, h("p", { class: "secondary" }, t("loading")));
  const checklist = watchChecklist(() => drawSoon());
  let [graphs, frame] = [null, 0];
  let vmLoads; // undefined until the first answer
  let isPointing = false;

  function draw() {
    const vms = rowsIn("vms");
    const isLoaded = loadState("vms").loaded && loadState("nodes").loaded;
    head.show(
      h("h1", { class: "same" }, t("place.overview")),
      isLoaded && h("p", { class: "secondary" }, vms.length ? runningText(vms, "node.say.all") : t("empty.vms")),
    );
    if (!isLoaded) return;
    if (!graphs) {
      graphs = clusterGraphs();
      const halves = h("div", { class: "halves" }, room.element, busiest.element);
      body.replaceChildren(attention.element, nodes.element, halves, graphs.element, events.element);
    }
    attention.show(attentionSection(checklist));
    nodes.show(nodesSection());
    // Their order changes often, and nothing may move under the pointer.
    if (!isPointing) busiest.show(vms.length > 0 && busiestSection(vmLoads));
    room.show(capacitySection());
    events.show(eventsSection());
  }
  const drawSoon = () => {
    cancelAnimationFrame(frame);
    frame = requestAnimationFrame(draw);
  };
  busiest.element.addEventListener("pointerover", ({ target }) => (isPointing = Boolean(target.closest(".busiest a"))));
  busiest.element.addEventListener("pointerleave", () => (isPointing = false));
  const stops = [
    checklist.end,
    watchCluster(drawSoon),
    watchHostLoad(drawSoon),
    watchLoad(`/v1/load?count=${BUSIEST_VMS}`, (answer) => {
      vmLoads = answer;
      drawSoon();
    }),
    watchIncident(drawSoon),
    ...[...ATTENTION_LISTS, "events"].map((kind) => watch(kind, drawSoon)),
    watchStream((type) => type === "connection" && drawSoon()),
  ];
  draw();
  return {
    element: h("div", { class: "page overview" }, head.element, body),
    crumbs: () => [[t("place.overview"), ""]],
    end() {
      stops.forEach((stop) => stop());
      graphs?.end();
      cancelAnimationFrame(frame);
    },
  };
}
