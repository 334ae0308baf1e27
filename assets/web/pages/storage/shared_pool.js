// What the list and the details show only of a pool on Ceph, NFS or a LUN.
import { fact, section } from "../../components/detail_panel.js";
import { h, shape } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { statusNote } from "../../components/status_note.js";
import { time } from "../../components/time.js";
import { writeButton } from "../../components/write_buttons.js";
import { failoverPolicy, secondsText } from "../../failover_state.js";
import { bytes, causeText, number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { previewNote } from "./lun_form.js";
import { changeFence, checkLun, fenceNode, isFailoverManual, lacksPaths, lunFacts, lunNotes, pathsText } from "./lun_pool.js";
import { changePool, checkPool, claimPool, retainOrphan } from "./shared_pool_actions.js";

const MAX_LINES = 50;

const mono = (text) => text && h("span", { class: "mono" }, text);
const button = (key, open, attributes) => writeButton(smallButton(t(key), open, attributes), "pool.create");

/** Its state in one word, as in `status.js`. */
export function sharedState({ shared, health, problem, nodes, reached_by: reached, waiting_vms: waiting }) {
  if (!nodes.some((share) => share.heard)) return "unknown";
  if (!shared.claimed || !reached.length || waiting.length || health === "error") return "faulty";
  const hasFindings = shared.fence !== "proved" || shared.unknown_clients.length || shared.orphans.length;
  const isWeakened = nodes.some((share) => share.fence || lacksPaths(share)) || isFailoverManual(shared);
  return problem || hasFindings || isWeakened || health === "warning" ? "attention" : "ready";
}

/** Where its data is: the export, the LUN, or the pool of Ceph. */
export const sharedPlace = ({ shared }) => shared.nfs || shared.lun || shared.ceph_pool;

/** How long its VMs would be without their network, or why they have no failover. */
export function failoverText({ shared, failover_ms: ms }) {
  if (!shared.claimed || shared.fence !== "proved") return t("shared.no-failover");
  if (isFailoverManual(shared)) return t("lun.by-hand");
  return ms ? t("shared.about", { time: secondsText(Math.max(ms, failoverPolicy()?.network_after_ms ?? 0)) }) : t("shared.after-lease");
}

export const sharedButtons = (pool) =>
  [
    !pool.shared.claimed && button("shared.claim", () => claimPool(pool)),
    button("shared.check", () => (pool.shared.lun ? checkLun : checkPool)(pool)),
    pool.shared.ceph_pool && button("shared.set", () => changePool(pool)),
    pool.shared.lun && button(pool.shared.trust_abort ? "shared.reset" : "shared.trust", () => changeFence(pool)),
  ].filter(Boolean);

/** A name that several projects have gets no link. */
function waitingNote({ name, waiting_vms: names }) {
  const vms = Map.groupBy(rowsOf("vms").values(), (vm) => vm.name);
  const link = (vm) => (vms.get(vm)?.length === 1 ? h("a", { class: "link", href: to("machines", vms.get(vm)[0].id) }, vm) : vm);
  const links = names.slice(0, MAX_LINES).map((vm, n) => [n > 0 && ", ", link(vm)]);
  const title = t("need.pool.waiting", { name, n: number(names.length) });
  return statusNote("fault", title, "", h("p", {}, links, names.length > MAX_LINES && "…"));
}

/** What needs a person, the worst first. */
export function sharedNotes(pool) {
  const { shared, health } = pool;
  if (!shared.claimed) return [statusNote("fault", t("shared.unclaimed"), t("shared.unclaimed.say"))];
  const lost = pool.nodes.filter((share) => share.heard && share.problem).map((share) => share.node);
  const report = h("span", { lang: "en" }, shared.health_detail);
  return [
    pool.waiting_vms.length > 0 && waitingNote(pool),
    lost.length > 0 && statusNote("attn", t("shared.lost", { nodes: lost.join(", ") })),
    ...lunNotes(pool),
    health === "error" && (shared.full || !shared.lun) && statusNote("fault", t(shared.full ? "shared.full" : "shared.error"), report),
    health === "warning" && !shared.lun && statusNote("attn", t("shared.warning"), report),
    shared.unknown_clients.length > 0 && statusNote("fault", t("shared.clients.say"), t("shared.clients.end")),
    shared.fence !== "proved" &&
      statusNote("attn", t(`shared.fence.${shared.fence}.say`), `${t("shared.fence.needed")} ${causeText(shared.fence_problem)}`),
    shared.lun && previewNote(),
  ];
}

export function sharedFacts(pool) {
  const { shared } = pool;
  const health = { ok: "healthy", warning: "attention", error: "faulty" }[pool.health] ?? "unknown";
  return [
    shared.lun && lunFacts(shared),
    fact(t("field.nfs"), mono(shared.nfs)),
    fact(t("field.ceph_monitors"), mono(shared.ceph_monitors.join(", "))),
    fact(t("field.ceph_pool"), mono(shared.ceph_pool)),
    fact(t("field.ceph_user"), mono(shared.ceph_user)),
    fact(t("shared.health"), shared.ceph_pool && t(`state.${health}`)),
    fact(t("shared.fence"), t(`shared.fence.${shared.fence}`), shared.fence_at && time(shared.fence_at)),
    fact(t("shared.failover"), failoverText(pool), pool.failover_ms && t("shared.failover.note")),
  ];
}

function nodeLine(share, pool) {
  const [{ node, heard, problem, fence, lost_at: lostAt }, { claimed, lun }] = [share, pool.shared];
  const access = !claimed ? t("state.disconnected") : problem ? causeText(problem) : t(lun ? "lun.admitted" : "shared.reaches");
  const reported = [access, pathsText(share)].filter(Boolean).join(" · ");
  // The cluster knows of a fence even while the node is unreachable.
  const state = fence ? t(`lun.state.${fence}`) : heard ? reported : t("state.was", { state: reported });
  return h(
    "li",
    {},
    shape(fence ? "fault" : !heard ? "unknown" : problem ? "fault" : lacksPaths(share) ? "attn" : "ok"),
    h("a", { class: "strong", href: to("nodes", node) }, node),
    h("span", { class: "muted grow" }, state),
    lostAt && h("span", { class: "end" }, time(lostAt)),
    lun && claimed && button("shared.fence-node", () => fenceNode(pool, node), { "aria-label": t("shared.fence-node.of", { node }) }),
  );
}

/** Its nodes, those with a problem first, and what does not belong into it. */
export function sharedSections(pool) {
  const { orphans, unknown_clients: clients } = pool.shared;
  const nodes = pool.nodes.toSorted((a, b) => Boolean(b.fence || b.problem) - Boolean(a.fence || a.problem));
  const line = (path, ...others) => h("li", {}, h("span", { class: "mono grow" }, path), others);
  const orphanLine = (orphan) =>
    line(
      orphan.path,
      h("span", { class: "end" }, bytes(orphan.size_bytes)),
      button("shared.retain", () => retainOrphan(pool, orphan), { "aria-label": `${t("shared.retain")} ${orphan.path}` }),
    );
  return [
    section(t("pool.parts"), nodes.map((share) => nodeLine(share, pool)), t("pool.parts.none")),
    clients.length > 0 && section(t("shared.clients"), clients.map(({ path, address }) => line(path, mono(address)))),
    orphans.length > 0 && section(t("shared.orphans"), orphans.map(orphanLine)),
  ];
}
