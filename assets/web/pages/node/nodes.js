// The list of nodes.
import { memberOf, watchCluster } from "../../cluster_state.js";
import { memoryLimit } from "../../components/capacity.js";
import { withDocumentation } from "../../components/documentation_link.js";
import { emptyState } from "../../components/empty_state.js";
import { cpuMeter, memoryMeter, uptimeText } from "../../components/host_figures.js";
import { column, fullWidthList, nameColumn } from "../../components/lists/resource_page.js";
import { nodeState, stateMark } from "../../components/status.js";
import { hostLoad, watchHostLoad } from "../../host_load.js";
import { mebibytes, number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { go, to } from "../../router.js";
import { watchStream } from "../../store.js";
import { roleOf } from "../cluster/cluster.js";

const role = (node) => (memberOf(node.id) ? roleOf(memberOf(node.id)) : "–");
const loadOf = (field) => (node) => hostLoad(node)?.[field] ?? -1;
const loadText = (node) => [cpuMeter(node).textContent, memoryMeter(node).textContent, uptimeText(node)].join();

/** The page. */
export const nodesPage = () =>
  fullWidthList(
    "nodes",
    {
      kind: "nodes",
      sort: "name",
      text: (row) => Object.values(row).flat().join(" "),
      footer: (rows) => [t(rows.length === 1 ? "nodes.one" : "nodes.n", { n: number(rows.length) })],
      // Reachability, leadership and load are in no row.
      subscribeTo: [watchCluster, watchHostLoad, (draw) => watchStream((type) => type === "connection" && draw())],
      fingerprint: (node) => `${nodeState(node)} ${role(node)} ${loadText(node)}`,
      open: (node) => go(to("nodes", node.name)),
      address: (node) => to("nodes", node.name),
      create: isAllowed("installation.create") && { text: t("token.join"), short: t("token.join"), address: to("cluster", "install") },
      empty: () => emptyState(t("empty.nodes"), withDocumentation(t("empty.nodes.say"), "operate/clustering")),
      columns: [
        {
          key: "state",
          label: t("col.state"),
          class: "k-state",
          value: nodeState,
          cell: (node) => stateMark(nodeState(node)),
        },
        nameColumn(),
        column("addresses", "col.address", (node) => node.addresses?.[0] ?? "", { class: "p3" }),
        { key: "role", label: t("col.role"), class: "p2", value: role, cell: role },
        column("domain", "fact.domain", (node) => node.domain || "–", { class: "p4" }),
        column("vms", "place.machines", (node) => number(node.vms), { class: "num" }),
        column("cpus", "col.cpus", (node) => number(node.cpus), { class: "num p5" }),
        column("cpu", "col.cpu-load", cpuMeter, { class: "num k-a", value: loadOf("cpu_percent") }),
        column("in_use", "col.in-use", memoryMeter, { class: "num k-b", value: loadOf("memory_bytes") }),
        column(
          "memory_mb",
          "col.provisioned",
          (node) => t("of", { used: mebibytes(node.memory_used_mb), all: mebibytes(memoryLimit(node)) }),
          { class: "num p2", value: (node) => node.memory_used_mb },
        ),
        column("uptime", "col.host-uptime", uptimeText, { class: "num", value: loadOf("uptime_s") }),
        column("acceleration", "col.acceleration", (node) => node.acceleration.toUpperCase(), { class: "p5" }),
        column("libvirt", "col.libvirt", (node) => node.libvirt, { class: "p5" }),
        column("os", "col.os", (node) => node.os, { class: "p5" }),
      ],
    },
    (rest) => !rest.length,
  );
