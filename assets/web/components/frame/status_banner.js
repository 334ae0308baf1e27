// A banner above every page while the connection is lost or the cluster accepts no changes, and after
// the node has got another release.
import {
  cluster,
  dataTime,
  frozenVms,
  isSingleNode,
  memberOf,
  members,
  quorumProblem,
  quorumProblemText,
} from "../../cluster_state.js";
import { duration, number, t, timeOfDay } from "../../i18n.js";
import { isUpgraded, lazyModule } from "../../lazy_modules.js";
import { isAllowed } from "../../permissions.js";
import { stream } from "../../store.js";
import { h, icon, shape } from "../dom.js";

const MAX_LINKS = 5;
const MAX_NAMES = 5;

/** Update the banner in `container`. */
export function updateStatusBanner(container) {
  const kind = stream.disconnectedAt > 0 ? "lost" : (quorumProblem() ?? (isUpgraded() ? "upgraded" : ""));
  if (container.dataset.kind !== kind) {
    container.dataset.kind = kind;
    container.replaceChildren(
      ...(kind === "lost"
        ? [h("div", { class: "disconnected" }, shape("attn"), t("live.lost"), h("span"), otherPanels())]
        : kind
          ? kind === "upgraded"
            ? [upgradeBanner()]
            : [quorumBanner(kind), waitingNote()]
          : []),
    );
  }
  if (kind === "lost")
    container.querySelector(".disconnected > span").textContent = t("live.age", {
      age: duration((Date.now() - stream.disconnectedAt) / 1000),
    });
  else if (kind && kind !== "upgraded") updateQuorumBanner(container, kind);
}

/**
 * Links to the panels of nodes that were reachable last. Centers come first, as browsers trust their certificates.
 */
function otherPanels() {
  if (isSingleNode()) return null;
  const centers = cluster.centers
    .filter((center) => center.name !== stream.node && center.public_url && memberOf(center.node)?.reached)
    .map((center) => [center.name, center.public_url]);
  const nodes = members()
    .filter((member) => !member.here && member.reached && member.api && !centers.some(([name]) => name === member.name))
    .map((member) => [member.name, `https://${member.api}`]);
  const links = [...centers, ...nodes]
    .slice(0, MAX_LINKS)
    .flatMap(([name, address], n) => [n > 0 && ", ", h("a", { class: "link", href: address }, name)]);
  return h(
    "span",
    { class: "elsewhere" },
    links.length ? [t("live.elsewhere", { node: stream.node }), " ", links] : t("live.nowhere"),
  );
}

function upgradeBanner() {
  const button = h("button", { type: "button", class: "btn compact", onclick: () => location.reload() }, t("reload"));
  const text = t("live.upgraded", { node: stream.node, release: stream.version });
  return h("div", { class: "status-note upgraded" }, shape("ok"), h("p", {}, text, " ", button));
}

function quorumBanner(kind) {
  const hints = ["byhand.run", "byhand.start", "byhand.read", "byhand.host", "byhand.recover"].map((key) =>
    h("li", { "data-hint": key }),
  );
  return h(
    "details",
    { class: "no-quorum", "data-kind": kind },
    h(
      "summary",
      {},
      shape("fault"),
      h("p", { id: "no-quorum" }, h("b"), " ", h("span"), " ", h("b", { class: "frozen" })),
      h("span", { class: "end" }, t("byhand"), icon("down")),
    ),
    h("ul", {}, hints),
  );
}

const waitingVms = () => (cluster.host?.items ?? []).filter((vm) => vm.override_applies);

function firstNames(vms) {
  const more = vms.length > MAX_NAMES ? ` (+${number(vms.length - MAX_NAMES)})` : "";
  const names = vms.slice(0, MAX_NAMES).map((vm) => vm.name);
  return names.join(", ") + more;
}

/** The note on the VMs that the connected node does not start. A sign-in without a quorum can only read. */
function waitingNote() {
  async function onclick() {
    const { openStartWaiting } = await lazyModule("pages/incident/start_waiting_dialog.js").load();
    const names = waitingVms().map((vm) => vm.name);
    if (names.length) openStartWaiting(cluster.host.node, names);
  }
  const override = isAllowed("cluster.recover")
    ? h("button", { type: "button", class: "btn compact", onclick }, t("quorum.waiting.start"))
    : h("p", {}, t("quorum.waiting.root"), " ", h("code", {}, "girginosvm node start-waiting-vms"));
  const text = h("p", {}, h("b"), " ", t("quorum.waiting.why"));
  return h("div", { class: "status-note attn waiting-vms", hidden: true }, shape("attn"), h("div", {}, text, override));
}

function frozenText() {
  const vms = frozenVms();
  if (!vms.length) return "";
  const time = timeOfDay(Date.parse(vms[0].frozen_since));
  return t("quorum.frozen", { node: cluster.host.node, time, names: firstNames(vms) });
}

function updateQuorumBanner(container, kind) {
  const unreachable = members().filter((member) => member.reached === false);
  const texts = {
    "byhand.run": t("byhand.run", { node: stream.node }),
    "byhand.start": unreachable.length
      ? t("byhand.start", { names: unreachable.map((member) => `${member.name} (${member.address})`).join(", ") })
      : t("byhand.wait"),
    "byhand.read": t("byhand.read"),
    "byhand.host": t("byhand.host"),
    "byhand.recover": t("byhand.recover"),
  };
  const setText = (element, text) => {
    if (element.textContent !== text) element.textContent = text;
  };
  setText(container.querySelector("#no-quorum b"), quorumProblemText(kind));
  setText(container.querySelector("#no-quorum span"), t("quorum.known", { time: timeOfDay(dataTime()) }));
  setText(container.querySelector("#no-quorum .frozen"), frozenText());
  const [note, waiting] = [container.querySelector(".waiting-vms"), waitingVms()];
  note.hidden = !waiting.length;
  if (waiting.length) setText(note.querySelector("b"), t("quorum.waiting", { node: cluster.host.node, names: firstNames(waiting) }));
  for (const line of container.querySelectorAll("[data-hint]")) setText(line, texts[line.dataset.hint]);
}
