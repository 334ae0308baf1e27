// The cluster: members, leader, quorum and centers.
import { overallStatus } from "../../attention.js";
import {
  centerOf,
  cluster,
  isSingleNode,
  members,
  quorumSize,
  unreachableSince,
  watchCluster,
} from "../../cluster_state.js";
import { capacity, memoryLimit } from "../../components/capacity.js";
import { fact } from "../../components/detail_panel.js";
import { bar, h, icon, shape } from "../../components/dom.js";
import { menu } from "../../components/menu.js";
import { translatedElement } from "../../components/server_messages.js";
import { stateMark } from "../../components/status.js";
import { entryHeader } from "../../components/tabbed_pages.js";
import { time } from "../../components/time.js";
import { writeButton } from "../../components/write_buttons.js";
import { causeText, duration, mebibytes, number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";
import { rowsOf, stream, watch, watchStream } from "../../store.js";
import { centerActions, leaveCluster } from "../node/node_actions.js";
import { centerCertificateSection } from "./center_certificate.js";
import { encryptionSection } from "./encryption.js";
import { healthChecks } from "./health_checks.js";
import { joinTokens } from "./join_tokens.js";
import { createWitnessToken } from "./member_actions.js";

const COLUMNS = [
  ["state", "k-state"],
  ["name", "name k-name"],
  ["role", "k-a"],
  ["address", "p2"],
  ["center", "p2"],
  ["machines", "num k-b"],
  ["memory", "memory p2"],
  ["lag", "num p2"],
  ["more", "action-cell k-action"],
];

/** The role of a member. */
export const roleOf = (member) => t(`member.${member.state === "joining" ? "joining" : member.role}`);

/**
 * The state of a member. An observer does not check other observers: their state is unseen. Without a connection no
 * state is known.
 */
const memberStatus = (member) =>
  stream.disconnectedAt > 0
    ? "unknown"
    : member.state === "joining"
      ? "joining"
      : member.reached === null
        ? "unseen"
        : member.reached
          ? "up"
          : "away";

/** Since when a member is unreachable, as far as is known; empty if it is reachable. */
export function unreachableText(member) {
  const since = unreachableSince(member.id);
  const node = rowsOf("nodes").get(member.id);
  if (member.reached !== false || member.state === "joining") return "";
  if (since) return t("member.away-for", { for: duration((Date.now() - since) / 1000) });
  return node ? t("member.seen", { for: duration((Date.now() - Date.parse(node.seen_at)) / 1000) }) : "";
}

/** The quorum as a text: the leader, and how many more voting nodes may fail. */
function quorumText(membership) {
  const { voters, voters_reached: reached } = membership;
  const needed = quorumSize(voters);
  const spareVoters = reached - needed;
  if (!membership.quorum && voters && spareVoters < 0)
    return `${t("quorum.lost", { reached, voters })} ${t("quorum.lost.need", { need: needed })}`;
  if (!membership.quorum && (!voters || membership.leader)) return t("quorum.no-part");
  if (membership.members.length < 2) return t("quorum.alone");
  const lead = membership.leader ? t("quorum.leads", { name: membership.leader }) : t("quorum.no-leader");
  const tolerance =
    voters === 1
      ? t("quorum.one", {
          name:
            membership.members.find((member) => member.role !== "observer" && !member.witness)?.name ??
            membership.leader,
        })
      : t(spareVoters === 0 ? "quorum.none" : spareVoters === 1 ? "quorum.spare.one" : "quorum.spare", {
          reached,
          voters,
          need: needed,
          n: spareVoters,
        });
  return `${lead} ${tolerance}`;
}

function centerCell(member) {
  const center = centerOf(member.id);
  if (!center) return h("span", { class: "muted" }, "–");
  if (center.state === "serving")
    return h("a", { class: "link", href: center.public_url, title: center.public_url }, t("center"));
  return stateMark(center.state);
}

function memberCells(member) {
  const node = rowsOf("nodes").get(member.id);
  const unreachableFor = unreachableText(member);
  return {
    state: stateMark(memberStatus(member)),
    name: [
      h("span", { class: "clip" }, node ? h("a", { href: to("nodes", node.name) }, member.name) : member.name),
      member.here && h("span", { class: "tag" }, t("member.here")),
      member.witness && h("span", { class: "tag" }, t("member.witness")),
    ],
    role: [roleOf(member), unreachableFor && h("span", { class: "unreachable-for" }, unreachableFor)],
    address: h("span", { class: "mono" }, member.address || t("member.no-address")),
    center: centerCell(member),
    machines: member.witness ? "–" : number(node?.vms ?? 0),
    memory: node
      ? [
          h("span", {}, t("of", { used: mebibytes(node.memory_used_mb), all: mebibytes(memoryLimit(node)) })),
          bar(
            node.memory_used_mb / memoryLimit(node),
            "used",
            t("bar", { label: t("col.provisioned"), n: Math.round((100 * node.memory_used_mb) / memoryLimit(node)) }),
            1 - node.memory_reserve_mb / memoryLimit(node),
          ),
        ]
      : h("span", { class: "muted" }, "–"),
    lag: member.lag === null ? h("span", { class: "muted" }, "–") : number(member.lag),
    more: memberActions(member),
  };
}

function memberActions(member) {
  const center = centerOf(member.id);
  const label = t("more.for", { name: member.name });
  const button = writeButton(
    h("button", { type: "button", class: "btn square quiet compact", "aria-label": label, title: label }, icon("more")),
  );
  const items = centerActions(member, center);
  if (isAllowed("membership.leave") && member.here && !isSingleNode())
    items.push({ text: t("leave"), icon: "right", danger: true, action: () => leaveCluster(member) });
  return items.length ? menu(button, label, items) : "";
}

/** The table of members. A row is built again only when its content changes, so that an open menu stays open. */
function membersTable() {
  const drawnRows = new Map();
  const body = h("tbody");
  const lag = h("th", { scope: "col", class: "num p2" }, t("col.lag"));
  const heads = COLUMNS.map(([key, style]) =>
    key === "lag"
      ? lag
      : h(
          "th",
          { scope: "col", class: style },
          key === "more"
            ? h("span", { class: "screen-reader-only" }, t("more"))
            : t({ machines: "place.machines", memory: "col.provisioned" }[key] ?? `col.${key}`),
        ),
  );
  const element = h(
    "table",
    { class: "table cards static" },
    h("caption", { class: "screen-reader-only" }, t("cluster.members")),
    h("thead", {}, h("tr", {}, heads)),
    body,
  );
  function row(member) {
    const parts = memberCells(member);
    const fingerprint = JSON.stringify([
      member,
      centerOf(member.id),
      Object.values(parts)
        .flat(2)
        .map((part) => part?.textContent ?? part),
    ]);
    const drawn = drawnRows.get(member.id);
    if (drawn?.fingerprint === fingerprint) return drawn.tr;
    const tr = h(
      "tr",
      {},
      COLUMNS.map(([key, style]) =>
        key === "name"
          ? h("th", { scope: "row", class: style }, h("span", { class: "name-and-tags" }, parts.name))
          : h(
              "td",
              { class: `${style} ${key === "machines" ? "labelled" : ""}`, "data-label": `${t("place.machines")} ` },
              parts[key],
            ),
      ),
    );
    tr.classList.toggle("faded", member.reached === false);
    drawnRows.set(member.id, { fingerprint, tr });
    return tr;
  }
  return {
    element,
    show(rows) {
      element.classList.toggle(
        "no-lag",
        rows.every((member) => member.lag === null),
      );
      const newRows = rows.map(row);
      if (newRows.length !== body.children.length || newRows.some((tr, n) => body.children[n] !== tr))
        body.replaceChildren(...newRows);
    },
  };
}

function quorumSection(membership) {
  const needed = quorumSize(membership.voters);
  const share = membership.voters && membership.voters_reached / membership.voters;
  const graphic = bar(
    share,
    membership.quorum ? "used" : "over",
    t("quorum.bar", { reached: membership.voters_reached, voters: membership.voters, need: needed }),
    needed / membership.voters,
  );
  return h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h2", {}, t("cluster.agreement"))),
    capacity(
      t("quorum.reached"),
      number(membership.voters_reached),
      number(membership.voters),
      graphic,
      t(needed === 1 ? "quorum.need.one" : "quorum.need", { need: needed }),
    ),
    h(
      "dl",
      { class: "facts pad" },
      fact(t("cluster.leader"), membership.leader || t("cluster.no-leader")),
      fact(t("cluster.term"), number(membership.term)),
      fact(t("cluster.level"), membership.level, translatedElement(membership.level_said, membership.level_reason)),
      fact(t("cluster.asked"), membership.node),
      fact(t("cluster.id"), h("span", { class: "mono" }, membership.cluster)),
    ),
  );
}

function centersSection() {
  const lines = cluster.centers.map((center) =>
    h(
      "li",
      {},
      h("span", { class: "mark-cell" }, stateMark(center.state)),
      h(
        "div",
        { class: "grow" },
        h("b", { class: "strong" }, center.name),
        " ",
        center.public_url ? h("a", { class: "link", href: center.public_url }, center.public_url) : "",
        h(
          "p",
          { class: center.problem ? "bad" : "muted" },
          causeText(center.problem) || t("center.binds", { bind: center.bind || "–" }),
        ),
      ),
      h("span", { class: "end" }, time(center.since)),
    ),
  );
  return h(
    "section",
    { class: "section" },
    h(
      "div",
      { class: "section-head" },
      h("h2", {}, t("cluster.centers")),
      h("span", {}, lines.length ? number(lines.length) : ""),
    ),
    lines.length ? h("ul", { class: "lines centers" }, lines) : h("p", { class: "secondary pad" }, t("center.none")),
  );
}

// A host that is set up as a witness joins as a witness; any other one joins with its VMs.
function joinButton(membership) {
  if (!isSingleNode() || !isAllowed("membership.join")) return "";
  const witness = membership.members.some((member) => member.here && member.witness);
  return h(
    "a",
    { class: "btn compact", href: to("cluster", witness ? "witness" : "join") },
    t(witness ? "witness.open" : "join.open"),
  );
}

function heading(membership) {
  const { kind, word, cause } = overallStatus();
  return h(
    "div",
    { class: "head" },
    h("h2", {}, t("place.cluster"), " ", h("span", { class: `badge ${kind}`, title: cause }, shape(kind), word)),
    h(
      "div",
      { class: "btns end" },
      joinButton(membership),
      writeButton(
        h("button", { type: "button", class: "btn compact", onclick: createWitnessToken }, t("witness.add")),
        "membership.token",
      ),
      isAllowed("installation.create") &&
        h("a", { class: "btn compact primary", href: to("cluster", "install") }, icon("plus"), t("token.join")),
    ),
    h(
      "p",
      { class: "description" },
      stream.disconnectedAt > 0 ? t("cluster.before", { node: stream.node }) : quorumText(membership),
    ),
  );
}

/** The page. */
export function clusterPage() {
  const table = membersTable();
  const tokens = joinTokens();
  const certificate = centerCertificateSection(draw);
  const encryption = encryptionSection();
  const top = h("div");
  const centers = h("div", { class: "stack" }, h("section"), certificate.element, encryption.element);
  const side = h("div", { class: "two-columns" }, centers, h("section"));
  const count = h("span");
  const list = h(
    "section",
    { class: "section members" },
    h("div", { class: "section-head" }, h("h2", {}, t("cluster.members")), count),
    h("div", { class: "wide-scroll" }, table.element),
  );
  const body = h("div", { class: "tabbed-body cluster-page" }, h("p", { class: "secondary" }, t("loading")));
  let fingerprint = "";
  function draw() {
    const { membership } = cluster;
    if (!membership) return;
    if (!top.parentNode) body.replaceChildren(top, list, tokens.element, side, healthChecks());
    table.show(members());
    count.textContent = number(members().length);
    certificate.show(cluster.centers.length > 0);
    const { applied_index: _, ...details } = membership;
    const newFingerprint = JSON.stringify([details, cluster.centers, overallStatus()]);
    if (newFingerprint === fingerprint) return;
    fingerprint = newFingerprint;
    top.replaceChildren(heading(membership));
    // The certificate's section stays in place, so that its menu stays open.
    centers.firstChild.replaceWith(centersSection());
    side.lastChild.replaceWith(quorumSection(membership));
  }
  const stops = [
    watchCluster(draw),
    ...["nodes", "vms", "pools", "images", "networks", "operations"].map((kind) => watch(kind, draw)),
    watchStream((type) => type === "connection" && draw()),
    tokens.end,
    certificate.end,
    encryption.end,
  ];
  const clock = setInterval(draw, 5000);
  draw();
  return {
    element: h("div", {}, entryHeader("cluster"), body),
    crumbs: () => [[t("place.cluster"), ""]],
    stay: (name, rest) => name === "cluster" && !rest.length,
    end() {
      stops.forEach((stop) => stop());
      clearInterval(clock);
    },
  };
}
