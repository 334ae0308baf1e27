// For each node: which VMs would restart if its host failed now, where, and how fast.
import { h, shape } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { compare } from "../../components/lists/table.js";
import { nodeState, stateMark } from "../../components/status.js";
import {
  expectedSeconds,
  isProtectionStale,
  isUnprotected,
  protectionText,
  wouldRestart,
} from "../../failover_state.js";
import { duration, number, t } from "../../i18n.js";
import { replicasOf } from "../../replica_state.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { failoverTab, unreplicatedVms } from "./failover_header.js";

const MAX_NAMES = 12;

/** VMs with the same outcome. `listAddress`: where the others are, if there are too many to name. */
function outcomeLine(kind, text, vms, listAddress) {
  const count = t(vms.length === 1 ? "vms.one" : "vms.n", { n: number(vms.length) });
  const link = (href, name) => h("a", { class: "link", href }, name);
  return h(
    "li",
    {},
    shape(kind),
    h(
      "div",
      {},
      h("p", {}, h("b", { class: "strong" }, count), ` · ${text}`),
      h(
        "div",
        { class: "names" },
        vms.slice(0, MAX_NAMES).map((vm) => link(to("machines", vm.id), vm.name)),
        vms.length > MAX_NAMES && link(listAddress, t("failover.more", { n: number(vms.length - MAX_NAMES) })),
      ),
    ),
  );
}

function nodeSection(node, replicated = [], unreplicated = []) {
  const address = replicasOf(node.name);
  const restarts = [...Map.groupBy(replicated.filter(wouldRestart), (vm) => vm.standby)].map(([standby, vms]) => {
    const time = duration(Math.max(...vms.map(expectedSeconds)));
    return outcomeLine("ok", t("protection.restarts", { standby, time }), vms, address);
  });
  const staysOff = replicated.filter((vm) => isUnprotected(vm) && !wouldRestart(vm));
  const byReasons = Map.groupBy(staysOff, (vm) => protectionText(vm));
  const prevented = [...byReasons].map(([text, vms]) => outcomeLine("attn", text, vms, address));
  const lines = [...restarts, ...prevented];
  if (unreplicated.length) lines.push(outcomeLine("stop", t("failover.no-copy"), unreplicated, to("nodes", node.name)));
  if (!lines.length) return null;
  return h(
    "section",
    { class: "section", "data-node": node.name },
    h(
      "div",
      { class: "section-head" },
      h("h2", {}, h("a", { href: to("nodes", node.name) }, t("failover.if", { node: node.name }))),
      nodeState(node) === "away" && h("div", { class: "end" }, stateMark("away")),
    ),
    h("ul", { class: "attention-list" }, lines),
  );
}

function content() {
  if (isProtectionStale()) return null; // the header says so
  const byPriority = [...rowsOf("protections").values()]
    .map((row) => ({ ...row, name: row.vm }))
    .sort((a, b) => b.priority - a.priority);
  const [replicated, unreplicated] = [byPriority, unreplicatedVms()].map((vms) => Map.groupBy(vms, (vm) => vm.node));
  const sections = [...rowsOf("nodes").values()]
    .sort((a, b) => compare(a.name, b.name))
    .map((node) => nodeSection(node, replicated.get(node.name), unreplicated.get(node.name)))
    .filter(Boolean);
  if (!sections.length) return emptyState(t("failover.no-vms"), t("empty.replicas.say"));
  return [h("div", { class: "outcomes" }, sections), h("p", { class: "muted small pad" }, t("failover.times"))];
}

/** The page. */
export const failoverNodesPage = () => failoverTab("nodes", content);
