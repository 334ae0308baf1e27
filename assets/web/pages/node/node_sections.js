// The sections of a node's page: its load, capacity, VMs, details, and its role in the cluster.
import { centerOf, isSingleNode, memberOf, unreachableSince } from "../../cluster_state.js";
import { memoryCapacity, vcpuCapacity, vmSquares } from "../../components/capacity.js";
import { fact } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { cpuMeter, memoryMeter, uptimeText } from "../../components/host_figures.js";
import { rate } from "../../components/load_texts.js";
import { translatedElement } from "../../components/server_messages.js";
import { legend, nodeState, stateMark, vmMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { memoryCell, vcpuCell } from "../../components/vm_size.js";
import { hostLoad } from "../../host_load.js";
import { duration, mebibytes, number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { loadState, rowsOf } from "../../store.js";
import { roleOf } from "../cluster/cluster.js";
import { overcommitText } from "./overcommit.js";

const MAX_VM_LINES = 40;

/** The present load of its host, and its uptime. */
export function loadFigures(node) {
  const load = hostLoad(node);
  const figure = (label, value) => h("div", {}, h("dt", {}, t(label)), h("dd", {}, value));
  return h(
    "dl",
    { class: "host-figures" },
    figure("col.cpu-load", cpuMeter(node)),
    figure("col.in-use", memoryMeter(node)),
    figure("graph.disk", load ? rate(load.read_bytes_s + load.written_bytes_s) : "–"),
    figure("graph.network", load ? rate(load.received_bytes_s + load.sent_bytes_s) : "–"),
    figure("col.host-uptime", uptimeText(node)),
  );
}

/** What is provisioned, and what is left. */
export function capacitySection(node) {
  return h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h2", {}, t("node.room"))),
    memoryCapacity([node]),
    vcpuCapacity([node]),
  );
}

/** What each NUMA node has left for VMs with dedicated cores. */
export function numaSection(node) {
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
export function membershipSection(node) {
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

/** Whether only the last known state of a node is known. */
export const isUnheard = (node) => node.state === "silent" || ["away", "unknown"].includes(nodeState(node));

/** A link to the node's place in its rack; nothing while that is not known. */
function rackLink(node) {
  const device = [...rowsOf("devices").values()].find((candidate) => candidate.node === node.name);
  if (!device) return loadState("devices").loaded && h("a", { class: "muted", href: to("racks") }, t("node.no-rack"));
  const place = `${device.site}/${device.rack}${device.unit ? ` · U${device.unit}` : ""}`;
  return h("a", { class: "link", href: to("racks", device.rack_id, device.id) }, place);
}

/** Its hardware and software. */
export function factsSection(node) {
  return h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h2", {}, t("node.about"))),
    h(
      "dl",
      { class: "facts pad" },
      fact(t("fact.rack"), rackLink(node)),
      fact(t("fact.tags"), node.tags?.join(", ")),
      fact(t("fact.domain"), node.domain || h("span", { class: "muted" }, t("domain.none"))),
      fact(t("fact.overcommit"), overcommitText(node)),
      fact(t("col.address"), (node.addresses ?? []).join(", ")),
      node.replication_address && fact(t("fact.replication-address"), node.replication_address),
      node.migration_network && fact(t("fact.migration-network"), t(`migration-network.${node.migration_network}`)),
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

/** Its VMs. */
export function vmsSection(node, vms) {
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
