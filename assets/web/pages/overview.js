// The overview: what needs attention, free capacity, the VMs of each node, and the events of the last hour.
import { attentionItems } from "../attention.js";
import { memberOf, watchCluster } from "../cluster_state.js";
import { capacity, capacityBar, memoryCapacity, memoryUse, vmSquares } from "../components/capacity.js";
import { withDocumentation } from "../components/documentation_link.js";
import { h, shape } from "../components/dom.js";
import { emptyState } from "../components/empty_state.js";
import { actorText, eventElement } from "../components/server_messages.js";
import { isRunning, legend, nodeShape, nodeState, runningText, statusText } from "../components/status.js";
import { time } from "../components/time.js";
import { watchHostLoad } from "../host_load.js";
import { bytes, number, t } from "../i18n.js";
import { to } from "../router.js";
import { loadState, rowsOf, stream, watch, watchStream } from "../store.js";

const RECENT_MS = 3_600_000;
const MAX_EVENTS = 12;
const MAX_ATTENTION_ITEMS = 20;
const KINDS = [
  "vms",
  "nodes",
  "pools",
  "images",
  "networks",
  "operations",
  "events",
  "failover",
  "protections",
  "alerts",
];

const sectionHead = (title, count = "", link = null) =>
  h(
    "div",
    { class: "section-head" },
    h("h2", {}, title),
    h("span", {}, count),
    link && h("span", { class: "end" }, link),
  );
const rowsIn = (kind) => [...rowsOf(kind).values()];

function attentionSection() {
  const lines = attentionItems(stream.halted);
  return h(
    "section",
    { class: "section" },
    sectionHead(t("over.needs"), lines.length ? number(lines.length) : ""),
    lines.length
      ? h(
          "ul",
          { class: "attention-list" },
          lines.slice(0, MAX_ATTENTION_ITEMS).map(attentionLine),
          lines.length > MAX_ATTENTION_ITEMS &&
            h("li", { class: "muted" }, t("squares.more", { n: number(lines.length - MAX_ATTENTION_ITEMS) })),
        )
      : h("p", { class: "all-clear" }, shape("ok"), t("over.calm")),
  );
}

function attentionLine({ kind, title, why, text, address }) {
  return h(
    "li",
    {},
    shape(kind),
    h("div", {}, h("b", { class: "strong" }, title), h("p", { class: "secondary" }, why)),
    h("a", { class: "btn compact", href: address }, text),
  );
}

function firstSteps() {
  if (!loadState("vms").loaded || !loadState("images").loaded || rowsOf("vms").size) return null;
  return rowsOf("images").size
    ? emptyState(
        t("empty.vms"),
        withDocumentation(t("empty.vms.say"), "getting-started"),
        t("vm.create"),
        to("machines", "new"),
      )
    : emptyState(
        t("empty.images"),
        withDocumentation(t("empty.images.say"), "getting-started"),
        t("image.pull"),
        to("images", "new"),
      );
}

function nodesSection() {
  const byNode = Object.groupBy(rowsIn("vms"), (vm) => vm.node);
  return h(
    "section",
    { class: "section" },
    sectionHead(
      t("over.hosts"),
      t(rowsOf("nodes").size === 1 ? "nodes.one" : "nodes.n", { n: number(rowsOf("nodes").size) }),
    ),
    h(
      "ul",
      { class: "node-list" },
      rowsIn("nodes").map((node) =>
        nodeLine(
          node,
          (byNode[node.name] ?? []).sort((a, b) => a.name.localeCompare(b.name)),
        ),
      ),
    ),
    h("p", { class: "legend" }, legend(rowsIn("vms")), h("span", { class: "end" }, t("over.bars"))),
  );
}

function nodeLine(node, vms) {
  const running = vms.filter(isRunning).length;
  return h(
    "li",
    {},
    h(
      "a",
      { class: "node-link", href: to("nodes", node.name) },
      nodeShape(node),
      h("b", { class: "strong clip" }, node.name),
      h("span", { class: "screen-reader-only" }, statusText(nodeState(node))),
    ),
    vmSquares(vms, t("over.host", { running: number(running), all: number(vms.length) })),
    h("span", { class: "memory-use", title: t("col.provisioned") }, memoryUse([node])),
  );
}

/** A pool without its part on other nodes than these. */
function poolOn(pool, nodes) {
  const parts = pool.nodes.filter((part) => nodes.some(({ id, name }) => [id, name].includes(part.node)));
  if (parts.length === pool.nodes.length) return pool;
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
  const isReachable = (node) => (memberOf(node.id) ?? node).heard !== false;
  const nodes = rowsIn("nodes").filter(isReachable);
  const unreachable = rowsIn("nodes").filter((node) => !isReachable(node));
  const sum = (field) => nodes.reduce((total, node) => total + (node[field] ?? 0), 0);
  const memory = sum("memory_mb");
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
    memory > 0 && memoryCapacity(nodes),
    memory > 0 &&
      capacity(
        t("col.vcpu"),
        number(sum("vcpus")),
        t("node.cpus", { n: number(sum("cpus")) }),
        null,
        t("node.ratio", { n: number(sum("vcpus") / sum("cpus"), 2) }),
      ),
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
      : !mayLackSome && h("p", { class: "muted pad" }, t("ops.quiet")),
  );
}

/** What a redraw would change, apart from times, which stay current by themselves. */
function fingerprintOf(box) {
  const copy = box.cloneNode(true);
  copy.querySelectorAll("time").forEach((element) => element.remove());
  const shapes = [...copy.querySelectorAll(".vm-square, .node-link .shape")];
  return [copy.textContent, ...shapes.map((shape) => shape.getAttribute("class"))].join();
}

/** The page. */
export function overviewPage() {
  const element = h("div", { class: "page" });
  let fingerprint = "";
  let frame = 0;
  function draw() {
    const vms = rowsIn("vms");
    const loaded = loadState("vms").loaded && loadState("nodes").loaded;
    const parts = [
      h(
        "div",
        { class: "head" },
        h("h1", { class: "same" }, t("place.overview")),
        loaded && h("p", { class: "secondary" }, vms.length ? runningText(vms, "node.say.all") : t("empty.vms")),
      ),
      loaded
        ? h(
            "div",
            { class: "two-columns" },
            h("div", { class: "stack" }, attentionSection(), firstSteps(), nodesSection(), eventsSection()),
            capacitySection(),
          )
        : h("p", { class: "secondary" }, t("loading")),
    ];
    const box = h("div", {}, parts);
    // Replaced only if something differs, so that the element under the pointer stays.
    const newFingerprint = fingerprintOf(box);
    if (newFingerprint === fingerprint) return;
    fingerprint = newFingerprint;
    element.replaceChildren(...box.childNodes);
  }
  const drawSoon = () => {
    cancelAnimationFrame(frame);
    frame = requestAnimationFrame(draw);
  };
  const stops = [
    watchCluster(drawSoon),
    watchHostLoad(drawSoon),
    ...KINDS.map((kind) => watch(kind, drawSoon)),
    watchStream((type) => type === "connection" && drawSoon()),
  ];
  const clock = setInterval(drawSoon, 30_000);
  draw();
  return {
    element,
    crumbs: () => [[t("place.overview"), ""]],
    end() {
      stops.forEach((stop) => stop());
      clearInterval(clock);
      cancelAnimationFrame(frame);
    },
  };
}
