// The list of nodes.
import { memberOf, watchCluster } from "../../cluster_state.js";
import { memoryLimit } from "../../components/capacity.js";
import { withDocumentation } from "../../components/documentation_link.js";
import { emptyState } from "../../components/empty_state.js";
import { column, fullWidthList, nameColumn } from "../../components/lists/resource_page.js";
import { nodeState, stateMark } from "../../components/status.js";
import { memoryInUse, watchHostLoad } from "../../host_load.js";
import { bytes, mebibytes, number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { watchStream } from "../../store.js";
import { roleOf } from "../cluster/cluster.js";

const role = (node) => (memberOf(node.id) ? roleOf(memberOf(node.id)) : "–");
const inUseText = (node) => (memoryInUse([node]) === null ? "–" : bytes(memoryInUse([node])));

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
      fingerprint: (node) => `${nodeState(node)} ${role(node)} ${inUseText(node)}`,
      open: (node) => go(to("nodes", node.name)),
      address: (node) => to("nodes", node.name),
      empty: () => emptyState(t("empty.nodes"), withDocumentation(t("empty.nodes.say"), "clustering")),
      columns: [
        {
          key: "state",
          label: t("col.state"),
          class: "k-state",
          value: nodeState,
          cell: (node) => stateMark(nodeState(node)),
        },
        nameColumn(),
        column("addresses", "col.address", (node) => node.addresses?.[0] ?? "", { class: "k-a" }),
        { key: "role", label: t("col.role"), class: "p2", value: role, cell: role },
        column("domain", "fact.domain", (node) => node.domain || "–", { class: "p3" }),
        column("vms", "place.machines", (node) => number(node.vms), { class: "num" }),
        column("cpus", "col.cpus", (node) => number(node.cpus), { class: "num" }),
        column(
          "memory_mb",
          "col.provisioned",
          (node) => t("of", { used: mebibytes(node.memory_used_mb), all: mebibytes(memoryLimit(node)) }),
          { class: "num k-b", value: (node) => node.memory_used_mb },
        ),
        column("in_use", "col.in-use", inUseText, { class: "num", value: (node) => memoryInUse([node]) ?? -1 }),
        column("acceleration", "col.acceleration", (node) => node.acceleration.toUpperCase(), { class: "p2" }),
        column("libvirt", "col.libvirt", (node) => node.libvirt, { class: "p3" }),
        column("os", "col.os", (node) => node.os, { class: "p4" }),
      ],
    },
    (rest) => !rest.length,
  );
