// A node: its state and the reasons for it, actions, VMs, capacity, and its role in the cluster.
import { centerOf, cluster, isSingleNode, memberOf, unreachableSince, watchCluster } from "../../cluster_state.js";
import { capacity, memoryCapacity, vmSquares } from "../../components/capacity.js";
import { fact } from "../../components/detail_panel.js";
import { h, icon, shape } from "../../components/dom.js";
import { graphs } from "../../components/graphs.js";
import { nodeTags } from "../../components/lists/vm_groups.js";
import { menu } from "../../components/menu.js";
import { translatedElement } from "../../components/server_messages.js";
import { badge, legend, nodeState, stateMark, statusKind, vmMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { memoryCell, vcpuCell } from "../../components/vm_size.js";
import { writeButton } from "../../components/write_buttons.js";
import { watchHostLoad } from "../../host_load.js";
import { ago, duration, mebibytes, number, t } from "../../i18n.js";
import { replicasOf, takeoverText } from "../../replica_state.js";
import { to } from "../../router.js";
import { loadState, rowsOf, watch, watchStream } from "../../store.js";
import { roleOf, unreachableText } from "../cluster/cluster.js";
import { nodeDiskHealth } from "../storage/disk_health.js";
import { isEvacuated, nodeActions } from "./node_actions.js";
import { overcommitText } from "./overcommit.js";
import { loadProcessor, processorSection } from "./processors.js";

const MAX_VM_LINES = 40;

/** The page of the node called `name`. */
export function nodePage(name) {
  const top = h("div");
  const mainColumn = h("div", { class: "stack" });
  const sideColumn = h("div", { class: "stack" });
  // It has a place of its own, so that its unfolded lists stay open when the VMs change.
  const processorPlace = h("div", { class: "stack" });
  const disks = nodeDiskHealth(name);
  const columns = [
    h("div", { class: "stack" }, mainColumn, processorPlace),
    h("div", { class: "stack" }, sideColumn, disks.element),
  ];
  const layout = [top, h("div", { class: "two-columns" }, columns)];
  const element = h("div", { class: "page" });
  const fingerprints = new Map();
  let usage = null;
  let processorOf = "";

  /** Replace the content of `container` only if it differs, so that an open menu stays open. */
  function replaceContent(container, ...elements) {
    const content = elements.flat().filter(Boolean);
    const fingerprint = content
      .map(
        (membershipSection) =>
          `${membershipSection.textContent}${[...membershipSection.querySelectorAll(".vm-square, .bar rect, a")].map((child) => [child.getAttribute("class"), child.getAttribute("width"), child.getAttribute("href")]).join()}`,
      )
      .join();
    if (fingerprints.get(container) === fingerprint || container.querySelector(":popover-open")) return;
    fingerprints.set(container, fingerprint);
    container.replaceChildren(...content);
  }

  function draw() {
    const node = [...rowsOf("nodes").values()].find((candidate) => candidate.name === name || candidate.id === name);
    if (!node)
      return element.replaceChildren(
        h("p", { class: "secondary" }, loadState("nodes").loaded ? t("node.gone", { name }) : t("loading")),
      );
    const vms = [...rowsOf("vms").values()].filter((vm) => vm.node === node.name || vm.node === node.id);
    if (top.parentNode !== element) element.replaceChildren(...layout);
    replaceContent(top, heading(node, vms), stateReasons(node));
    replaceContent(mainColumn, vmsSection(node, vms), factsSection(node));
    replaceContent(sideColumn, capacitySection(node), numaSection(node), membershipSection(node));
    drawUsage(node);
    updateProcessor(node);
  }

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
  function drawUsage(node) {
    if (isUnheard(node)) {
      usage?.end();
      usage?.element.remove();
      usage = null;
      return;
    }
    usage ??= graphs(`/v1/nodes/${encodeURIComponent(node.id)}`, "h2", () => node.memory_mb);
    if (usage.element.parentNode !== element) element.append(usage.element);
  }

  const stops = [
    watch("nodes", draw),
    watch("vms", draw),
    watch("numa", draw),
    watch("devices", draw),
    watch("replicas", draw),
    watch("failover", draw),
    watchStream((type) => type === "connection" && draw()),
    watchCluster(draw),
    watchHostLoad(draw),
    disks.end,
  ];
  // Draw what waited until a menu was closed.
  top.addEventListener("toggle", (event) => event.newState === "closed" && draw(), true);
  const clock = setInterval(draw, 5000);
  draw();
  return {
    element,
    crumbs: () => [
      [t("place.nodes"), to("nodes")],
      [name, ""],
    ],
    end() {
      stops.forEach((stop) => stop());
      clearInterval(clock);
      usage?.end();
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

/** Two actions as buttons, the others as a menu; none before the members are known. */
function actionButtons(node) {
  if (!cluster.membership) return [];
  const actions = nodeActions(node);
  const label = t("more.for", { name: node.name });
  const moreButton = () =>
    writeButton(
      h("button", { type: "button", class: "btn square compact", "aria-label": label, title: label }, icon("more")),
    );
  return [
    ...actions
      .slice(0, 2)
      .map(({ text, action }) =>
        writeButton(h("button", { type: "button", class: "btn compact", onclick: action }, text)),
      ),
    actions.length > 2 && menu(moreButton(), label, actions.slice(2)),
  ];
}

/** Why the node is not simply up: a line for each reason. */
function stateReasons(node) {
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

function capacitySection(node) {
  return h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h2", {}, t("node.room"))),
    memoryCapacity([node]),
    capacity(
      t("col.vcpu"),
      number(node.vcpus ?? 0),
      t("node.cpus", { n: number(node.cpus) }),
      null,
      t("node.ratio", { n: number((node.vcpus ?? 0) / node.cpus, 2) }),
    ),
  );
}

/** What each NUMA node has left for VMs with dedicated cores. */
function numaSection(node) {
  const numaNodes = [...rowsOf("numa").values()].filter((numa) => numa.node === node.name);
  if (!numaNodes.length) return null;
  const free = (left, all, format = number) => t("numa.free", { free: format(left), all: format(all) });
  return h(
    "section",
    { class: "section numa" },
    h("div", { class: "section-head" }, h("h2", {}, t("numa.title"))),
    numaNodes.map((numa) => [
      h("h3", { class: "pad" }, t("numa.n", { n: numa.numa_node })),
      h(
        "dl",
        { class: "facts pad" },
        fact(t("numa.cpus"), free(numa.free_cpus, numa.cpus)),
        fact(t("col.memory"), free(numa.free_memory_mb, numa.memory_mb, mebibytes)),
        fact(t("fact.huge-pages"), numa.huge_pages ? free(numa.free_huge_pages, numa.huge_pages) : t("numa.no-pages")),
      ),
    ]),
    h("p", { class: "muted small pad" }, t("numa.say")),
  );
}

/** Its role in the cluster, and whether it is a center. */
function membershipSection(node) {
  const member = memberOf(node.id);
  const center = centerOf(node.id);
  if (!member) return null;
  const since = unreachableSince(member.id);
  return h(
    "section",
    { class: "section" },
    h(
      "div",
      { class: "section-head" },
      h("h2", {}, t("node.membership")),
      h("span", { class: "end" }, h("a", { class: "link", href: to("cluster") }, t("place.cluster"))),
    ),
    h(
      "dl",
      { class: "facts pad" },
      fact(
        t("col.role"),
        roleOf(member),
        isSingleNode() ? "" : t(`role.means.${member.state === "joining" ? "joining" : member.role}`),
      ),
      (member.order ?? "any") !== "any" && fact(t("fact.lead"), t(`lead.${member.order}`)),
      fact(
        t("fact.reached"),
        member.here
          ? t("member.here")
          : member.reached
            ? t("reached.yes")
            : stateMark(member.reached === null ? "unseen" : "away"),
        member.reached === null ? t("reached.unseen") : since ? duration((Date.now() - since) / 1000) : "",
      ),
      member.lag !== null && fact(t("col.lag"), t("lag.say", { n: number(member.lag) })),
      fact(t("col.address"), h("span", { class: "mono" }, member.address || t("member.no-address"))),
      center &&
        fact(
          t("col.center"),
          center.state === "serving"
            ? h("a", { class: "link", href: center.public_url }, center.public_url)
            : stateMark(center.state),
          center.problem,
        ),
    ),
  );
}

const isUnheard = (node) => node.state === "silent" || ["away", "unknown"].includes(nodeState(node));

/** A link to the node's place in its rack; nothing while that is not known. */
function rackLink(node) {
  const device = [...rowsOf("devices").values()].find((candidate) => candidate.node === node.name);
  if (!device) return loadState("devices").loaded && h("a", { class: "muted", href: to("racks") }, t("node.no-rack"));
  const place = `${device.site}/${device.rack}${device.unit ? ` · U${device.unit}` : ""}`;
  return h("a", { class: "link", href: to("racks", device.rack_id, device.id) }, place);
}

function factsSection(node) {
  return h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h2", {}, t("node.about"))),
    h(
      "dl",
      { class: "facts pad" },
      fact(t("fact.rack"), rackLink(node)),
      fact(t("fact.domain"), node.domain || h("span", { class: "muted" }, t("domain.none"))),
      fact(t("fact.overcommit"), overcommitText(node)),
      fact(t("col.address"), (node.addresses ?? []).join(", ")),
      node.replication_address && fact(t("fact.replication-address"), node.replication_address),
      fact(t("fact.hostname"), node.hostname),
      fact(t("fact.cpu"), node.cpu_model, t("node.cpus", { n: number(node.cpus) })),
      fact(
        t("col.acceleration"),
        node.acceleration?.toUpperCase(),
        translatedElement(node.acceleration_said, node.acceleration_reason),
      ),
      fact(t("fact.firmware"), (node.firmwares ?? []).join(", ").toUpperCase()),
      fact(t("col.os"), node.os),
      fact(t("fact.kernel"), node.kernel),
      fact(t("col.libvirt"), node.libvirt, `QEMU ${node.qemu}`),
      fact(t("fact.release"), node.release, t("fact.level", { n: node.level })),
      // A node that is alone reports only changes, so the time says nothing about one that is reachable.
      isUnheard(node) && fact(t("fact.seen"), time(node.seen_at)),
    ),
  );
}

function vmsSection(node, vms) {
  const order = [...vms].sort((a, b) => a.name.localeCompare(b.name));
  const lines = order
    .slice(0, MAX_VM_LINES)
    .map((vm) =>
      h(
        "li",
        {},
        h("span", { class: "mark-cell" }, vmMark(vm)),
        h("a", { class: "strong clip", href: to("machines", vm.id) }, vm.name),
        h("span", { class: "secondary hide-narrow" }, vm.addresses?.[0] ?? ""),
        h("span", { class: "end" }, vcpuCell(vm, " vCPU"), ", ", memoryCell(vm)),
      ),
    );
  const hiddenCount = order.length - MAX_VM_LINES;
  return h(
    "section",
    { class: "section" },
    h(
      "div",
      { class: "section-head" },
      h("h2", {}, t("place.machines")),
      h("span", {}, number(vms.length)),
      vms.length > 0 &&
        h(
          "span",
          { class: "end" },
          h("a", { class: "link", href: `${to("machines")}?node=${encodeURIComponent(node.name)}` }, t("node.list")),
        ),
    ),
    vms.length
      ? [
          vmSquares(order, t("node.squares")),
          h("p", { class: "legend" }, legend(order)),
          h(
            "ul",
            { class: "lines vm-lines" },
            lines,
            hiddenCount > 0 && h("li", { class: "muted" }, t("squares.more", { n: number(hiddenCount) })),
          ),
        ]
      : h("p", { class: "secondary pad" }, t("node.empty")),
  );
}
