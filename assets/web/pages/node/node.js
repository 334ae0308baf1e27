// A node: its state and the reasons for it, its actions, and the tabs with its summary, its devices and its log.
import { cluster, memberOf, watchCluster } from "../../cluster_state.js";
import { h, icon, shape } from "../../components/dom.js";
import { graphs } from "../../components/graphs.js";
import { nodeTags } from "../../components/lists/vm_groups.js";
import { menu } from "../../components/menu.js";
import { badge, nodeState, statusKind } from "../../components/status.js";
import { time } from "../../components/time.js";
import { writeButton } from "../../components/write_buttons.js";
import { watchHostLoad } from "../../host_load.js";
import { ago, duration, number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { replicasOf, takeoverText } from "../../replica_state.js";
import { to } from "../../router.js";
import { loadState, rowsOf, watch, watchStream } from "../../store.js";
import { unreachableText } from "../cluster/cluster.js";
import { nodeDiskHealth } from "../storage/disk_health.js";
import { devicesSection } from "./host_network.js";
import { isEvacuated, nodeActions } from "./node_actions.js";
import { nodeLog } from "./node_log.js";
import {
  capacitySection,
  factsSection,
  isUnheard,
  loadFigures,
  membershipSection,
  numaSection,
  vmsSection,
} from "./node_sections.js";
import { passthroughTab } from "./passthrough.js";
import { loadProcessor, processorSection } from "./processors.js";

const fingerprints = new WeakMap();

/** Replace the content of `container` only if it differs, so that an open menu stays open. */
function replaceContent(container, ...elements) {
  const content = elements.flat().filter(Boolean);
  const looks = (child) => ["class", "width", "href"].map((name) => child.getAttribute(name));
  const fingerprint = content
    .map((part) => `${part.textContent}${[...part.querySelectorAll(".vm-square, .bar rect, a")].map(looks)}`)
    .join();
  if (fingerprints.get(container) === fingerprint || container.querySelector(":popover-open")) return;
  fingerprints.set(container, fingerprint);
  container.replaceChildren(...content);
}

/** The first tab: {element, draw(node, vms), end()}. */
function summaryTab({ name }) {
  const [figures, graphPlace] = [h("div"), h("div")];
  // The processor has a place of its own, so that its unfolded lists stay open when the VMs change.
  const [mainColumn, sideColumn, processorPlace] = [1, 2, 3].map(() => h("div", { class: "stack" }));
  const disks = nodeDiskHealth(name);
  const devices = devicesSection(name);
  const columns = [
    h("div", { class: "stack" }, mainColumn, devices.element, processorPlace),
    h("div", { class: "stack" }, sideColumn, disks.element),
  ];
  let usage = null;
  let processorOf = "";

  /** The processor is loaded again when the node's row suggests that it has changed. */
  function updateProcessor(node) {
    const versions = [node.id, node.cpu_level, node.kernel, node.libvirt, node.qemu].join();
    if (!node.cpu_level || versions === processorOf) return;
    processorOf = versions;
    loadProcessor(node.id).then(
      (processor) => replaceContent(processorPlace, processorSection(processor)),
      () => {},
    );
  }

  /** The node itself has the data of the graphs. */
  function updateGraphs(node) {
    if (isUnheard(node)) {
      usage?.end();
      usage = null;
      graphPlace.replaceChildren();
    } else if (!usage) {
      usage = graphs(`/v1/nodes/${encodeURIComponent(node.id)}`, "h2", () => node.memory_mb, { isCompact: true });
      graphPlace.append(usage.element);
    }
  }

  return {
    element: h("div", { class: "stack node-summary" }, figures, graphPlace, h("div", { class: "two-columns" }, columns)),
    draw(node, vms) {
      replaceContent(figures, !isUnheard(node) && loadFigures(node));
      replaceContent(mainColumn, vmsSection(node, vms), factsSection(node));
      replaceContent(sideColumn, capacitySection(node), numaSection(node), membershipSection(node));
      updateGraphs(node);
      updateProcessor(node);
      devices.update(node, isUnheard(node));
    },
    end() {
      disks.end();
      usage?.end();
    },
  };
}

const logTab = (node) =>
  isAllowed("nodelog.read") ? nodeLog(node.id) : { element: h("p", { class: "secondary" }, t("nodelog.admins-only")) };

const TABS = { summary: summaryTab, devices: passthroughTab, log: logTab };

/** The links to the tabs that the user may open. */
function tabLinks(name, current) {
  const address = (tab) => (tab === "summary" ? to("nodes", name) : to("nodes", name, tab));
  const link = (tab) => h("a", { class: "tab", href: address(tab), "aria-current": tab === current && "page" }, t(`tab.${tab}`));
  const tabs = Object.keys(TABS).filter((tab) => tab !== "log" || tab === current || isAllowed("nodelog.read"));
  return h("nav", { class: "tabs node-tabs", "aria-label": name }, tabs.map(link));
}

/** The page of the node called `name`. `tabName`: "devices", "log", or nothing for the summary. */
export function nodePage(name, tabName) {
  const current = Object.hasOwn(TABS, tabName) ? tabName : "summary";
  const top = h("div");
  const element = h("div", { class: "page" });
  let tab = null;

  function draw() {
    const node = [...rowsOf("nodes").values()].find((candidate) => candidate.name === name || candidate.id === name);
    if (!node)
      return element.replaceChildren(
        h("p", { class: "secondary" }, loadState("nodes").loaded ? t("node.gone", { name }) : t("loading")),
      );
    const vms = [...rowsOf("vms").values()].filter((vm) => vm.node === node.name || vm.node === node.id);
    tab ??= TABS[current](node);
    if (top.parentNode !== element) element.replaceChildren(top, tabLinks(name, current), tab.element);
    replaceContent(top, heading(node, vms), stateReasons(node, vms));
    tab.draw?.(node, vms);
  }

  const stops = [
    ...["nodes", "vms", "numa", "devices", "replicas", "failover"].map((kind) => watch(kind, draw)),
    watchStream((type) => type === "connection" && draw()),
    watchCluster(draw),
    watchHostLoad(draw),
  ];
  // Draw what waited until a menu was closed.
  top.addEventListener("toggle", (event) => event.newState === "closed" && draw(), true);
  const clock = setInterval(draw, 5000);
  draw();
  return {
    element,
    crumbs: () => [
      [t("place.nodes"), to("nodes")],
      ...(current === "summary" ? [[name, ""]] : [[name, to("nodes", name)], [t(`tab.${current}`), ""]]),
    ],
    end() {
      stops.forEach((stop) => stop());
      clearInterval(clock);
      tab?.end?.();
    },
  };
}

function heading(node, vms) {
  const running = vms.filter((vm) => vm.state === "running").length;
  const bad = vms.filter((vm) => ["fault", "attn"].includes(statusKind(vm.state)));
  const state = nodeState(node);
  const summary =
    state === "unknown"
      ? t("node.unknown", { ago: ago(node.seen_at) })
      : vms.length
        ? t(state === "away" ? "node.said" : "node.say", { running: number(running), all: number(vms.length) })
        : t("node.empty");
  return h(
    "div",
    { class: "head" },
    h(
      "h1",
      { class: "same" },
      node.name,
      " ",
      badge(state),
      nodeTags(node).map((text) => h("span", { class: "tag" }, text)),
    ),
    h("div", { class: "btns end" }, actionButtons(node)),
    h(
      "p",
      { class: "description" },
      h("b", { class: "strong" }, summary),
      bad.length > 0 &&
        state !== "away" &&
        ` ${t("node.bad", {
          names: bad
            .slice(0, 3)
            .map((vm) => vm.name)
            .join(", "),
        })}`,
    ),
  );
}

/** Maintenance and its ends as buttons, the other actions as a menu; none before the members are known. */
function actionButtons(node) {
  if (!cluster.membership) return [];
  const actions = nodeActions(node);
  const others = actions.filter((action) => !action.isCommon);
  const label = t("more.for", { name: node.name });
  const moreButton = () =>
    writeButton(
      h("button", { type: "button", class: "btn square compact", "aria-label": label, title: label }, icon("more")),
    );
  return [
    ...actions
      .filter((action) => action.isCommon)
      .map(({ text, action }) =>
        writeButton(h("button", { type: "button", class: "btn compact", onclick: action }, text)),
      ),
    others.length > 0 && menu(moreButton(), label, others),
  ];
}

/** Why the node is not simply up: a line for each reason. */
function stateReasons(node, vms) {
  const member = memberOf(node.id);
  const state = nodeState(node);
  const lines = [];
  const unreachableFor = member ? unreachableText(member) : "";
  if (state === "away")
    lines.push([t("node.away", { late: unreachableFor && ` (${unreachableFor})` }), "", t("node.away.say")]);
  else if (node.state === "silent")
    lines.push([
      t("node.silent", { for: duration((Date.now() - Date.parse(node.seen_at)) / 1000) }),
      "",
      t("node.silent.say"),
    ]);
  for (const cordon of node.cordons ?? [])
    lines.push([
      t(`closed.${cordon.holder}`, { by: cordon.by }),
      cordon.why && t("cordon.why", { why: cordon.why }),
      "",
      cordon.since,
    ]);
  if (!lines.length) return null;
  const kind = state === "away" ? "fault" : node.state === "silent" ? "attn" : "";
  const takeover = takeoverText(node.name);
  return h(
    "div",
    { class: `status-note ${kind} reasons` },
    shape(statusKind(state)),
    h(
      "div",
      {},
      lines.map(([title, why, detail, since]) =>
        h("p", {}, h("b", {}, title), why && ` ${why}`, detail && ` ${detail}`, since && [" ", time(since)]),
      ),
      state === "away" &&
        vms.length > 0 &&
        h("p", {}, t("node-recover.say"), " ", h("a", { class: "link", href: to("incident") }, t("node-recover.open"))),
      takeover &&
        h(
          "p",
          {},
          h("b", {}, takeover),
          " ",
          h("a", { class: "link", href: replicasOf(node.name) }, t("need.show")),
        ),
      (node.cordons ?? []).length > 0 &&
        h(
          "p",
          {},
          isEvacuated(node)
            ? [
                t("evacuation.means"),
                " ",
                h("a", { class: "link", href: to("nodes", node.name, "evacuation") }, t("evacuation.show")),
              ]
            : t("cordon.means"),
        ),
    ),
  );
}
