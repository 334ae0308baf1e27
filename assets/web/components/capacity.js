// How full something is, and where its limit is; and the VMs of a node, as a small square each.
import { memoryInUse } from "../host_load.js";
import { bytes, mebibytes, number, t } from "../i18n.js";
import { to } from "../router.js";
import { bar, h } from "./dom.js";
import { vmState } from "./status.js";

const MAX_SQUARES = 600;
const WARNING_MARGIN = 0.1;

/** `used`, `near` (less than a tenth below the limit) or `over`. */
export const usageLevel = (share, line) => (share > line ? "over" : share > line - WARNING_MARGIN ? "near" : "used");

/** A grey bar; amber near the limit, red above it. */
export function capacityBar(used, total, line, label) {
  const share = total ? used / total : 0;
  return bar(share, usageLevel(share, line), t("bar", { label, n: Math.round(share * 100) }), line);
}

/** The memory of a node in MiB, with what its overcommit adds. */
export const memoryLimit = (node) => node.memory_mb + (node.memory_overcommit_mb ?? 0);

/** The memory of nodes that is provisioned for VMs: a text and a bar. */
export function memoryUse(nodes) {
  const sum = (field) => nodes.reduce((total, node) => total + (node[field] ?? 0), 0);
  const [used, reserved] = ["memory_used_mb", "memory_reserve_mb"].map(sum);
  const total = sum("memory_mb") + sum("memory_overcommit_mb");
  return [
    h("span", { title: t("col.provisioned") }, t("of", { used: mebibytes(used), all: mebibytes(total) })),
    capacityBar(used, total, 1 - reserved / (total || 1), t("col.provisioned")),
  ];
}

/** The provisioned memory of nodes, and below it the measured one, if that is known. */
export function memoryCapacity(nodes) {
  const sum = (field) => nodes.reduce((total, node) => total + (node[field] ?? 0), 0);
  const [provisioned, physical, reserved] = ["memory_used_mb", "memory_mb", "memory_reserve_mb"].map(sum);
  const total = physical + sum("memory_overcommit_mb");
  const [inUse, failover] = [memoryInUse(nodes), sum("memory_failover_mb")];
  const note = t(failover ? "node.memory.failover" : "node.memory", {
    free: mebibytes(Math.max(0, total - reserved - failover - provisioned)),
    kept: mebibytes(reserved),
    failover: mebibytes(failover),
  });
  return [
    capacity(
      t("col.provisioned"),
      mebibytes(provisioned),
      mebibytes(total),
      capacityBar(provisioned, total, 1 - (reserved + failover) / total, t("col.provisioned")),
      note,
    ),
    inUse !== null &&
      capacity(
        t("col.in-use"),
        bytes(inUse),
        mebibytes(physical),
        capacityBar(inUse / 2 ** 20, physical, 1, t("col.in-use")),
        t("node.in-use"),
      ),
  ];
}

/** The vCPUs of the VMs on these nodes. Having more of them than CPUs is usual, so they have no limit to be compared with. */
export function vcpuCapacity(nodes) {
  const [vcpus, cpus] = ["vcpus", "cpus"].map((field) => nodes.reduce((total, node) => total + (node[field] ?? 0), 0));
  return capacity(t("col.vcpus"), number(vcpus), "", null, t("node.ratio", { n: number(vcpus / cpus, 1), cpus: number(cpus) }));
}

/** A name with figures, a bar and a note. `total` may be empty. */
export function capacity(name, used, total, graphic, note) {
  return h(
    "div",
    { class: "capacity" },
    h(
      "div",
      { class: "capacity-row" },
      h("span", { class: "name" }, name),
      h("span", { class: "value" }, used, total !== "" && [" ", h("span", {}, t("of-all", { all: total }))]),
    ),
    graphic,
    h("p", { class: "capacity-note" }, note),
  );
}

function vmSquare(vm) {
  const [kind, text] = vmState(vm);
  const label = `${vm.name}, ${text}`;
  return h("a", {
    class: `vm-square ${kind}`,
    href: to("machines", vm.id),
    title: label,
    "aria-label": label,
    tabindex: "-1",
  });
}

/** VMs as squares, in the colour and shape of their state. `label` names the group for screen readers. */
export function vmSquares(vms, label) {
  const hiddenCount = vms.length - MAX_SQUARES;
  return h(
    "div",
    { class: "vm-squares", role: "group", "aria-label": label },
    vms.slice(0, MAX_SQUARES).map(vmSquare),
    hiddenCount > 0 && h("span", { class: "muted small" }, t("squares.more", { n: number(hiddenCount) })),
  );
}
