// The health of disks, RAID arrays and free space: of the cluster, of one node, and as a section of a node's page.
import { replaceKeepingFocus, section } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { detail, dotted, line, tag } from "../../components/lists/entry_lines.js";
import { liveAnswer } from "../../components/live_answer.js";
import { serverText } from "../../components/server_text.js";
import { stateMark, statusKind } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { tabbedPages } from "../../components/tabbed_pages.js";
import { time } from "../../components/time.js";
import { bytes, loadTexts, number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { rowsOf, watch } from "../../store.js";

await loadTexts("upkeep");

// Nodes scan every 5 minutes, so opening a page needs no new scan.
const MAX_AGE_S = 600;
const MAX_PROBLEMS_ON_NODE_PAGE = 5;
const TABLES = ["storage_health", "node_away", "member", "pool"];
const MARKS = { ok: "healthy", warn: "attention", fail: "failed", unknown: "unknown" };
const TABS = { "": "pool.read", kept: "disk.read", health: "disk.read" };
const { page: storagePage } = tabbedPages("storage", TABS, (tab) => t(`storage.${tab || "pools"}`));

const pathOf = (node, maxAge) => `/v1/storage/health?${new URLSearchParams({ node, max_age_s: maxAge })}`;
const mark = (state) => stateMark(MARKS[state], t(`diskhealth.state.${state}`));
const isProblem = (part) => part.state !== "ok";
const nodeLink = (node) => h("a", { class: "link", href: to("storage", "health", node) }, node);
const nameOf = ({ kind, name }) => (["database", "node"].includes(kind) ? t(`diskhealth.kind.${kind}`) : name);

/** Links to the rows of the list `kind` that have these names. A name that is not unique stays text. */
function links(kind, place, names, isHere = () => true) {
  const rows = [...rowsOf(kind).values()].filter((row) => names.includes(row.name) && isHere(row));
  return names.flatMap((name, n) => {
    const matches = rows.filter((row) => row.name === name);
    return [
      n ? ", " : "",
      matches.length === 1 ? h("a", { class: "link", href: to(place, matches[0].id) }, name) : name,
    ];
  });
}

function dependents({ kind, node, pools, vms, vm_count: count }) {
  const rest = count > vms.length ? ` ${t("squares.more", { n: number(count - vms.length) })}` : "";
  const lists = [
    pools.length > 0 && kind !== "pool" && [`${t("storage.pools")}: `, ...links("pools", "storage", pools)],
    vms.length > 0 && [`${t("place.machines")}: `, ...links("vms", "machines", vms, (vm) => vm.node === node), rest],
  ];
  return lists.some(Boolean) && detail(...lists);
}

function facts({ model, serial, media, size_bytes: size, free_bytes: free, smart }) {
  const value = (key, n) => typeof n === "number" && t(key, { n: number(n) });
  const texts = [
    model,
    serial && h("span", { class: "mono" }, serial),
    media && media !== "virtual" && media.toUpperCase().replace("NVME", "NVMe"),
    size > 0 && (free === null ? bytes(size) : t("numa.free", { free: bytes(free), all: bytes(size) })),
    value("diskhealth.temperature", smart?.temperature_c),
    value("diskhealth.wear", smart?.used_percent),
    smart?.used_percent === null && ["ssd", "nvme"].includes(media) && t("diskhealth.wear-unknown"),
    value("diskhealth.hours", smart?.power_on_hours),
  ];
  return texts.some(Boolean) && detail(...texts);
}

const partLine = (part, withNode) =>
  line(
    withNode ? dotted(nodeLink(part.node), nameOf(part)) : nameOf(part),
    [mark(part.state), nameOf(part) === part.name && tag(t(`diskhealth.kind.${part.kind}`))],
    [
      (isProblem(part) || part.kind === "raid") && serverText(part.says_said, part.says),
      serverText(part.next_said, part.next, "advice"),
      facts(part),
      dependents(part),
    ],
  );

function countText(parts) {
  const counts = Object.entries(Object.groupBy(parts.filter(isProblem), (part) => part.state));
  return [
    t("diskhealth.disks", { n: number(parts.filter((part) => part.kind === "disk").length) }),
    ...counts.map(([state, group]) => `${t(`diskhealth.state.${state}`)}: ${number(group.length)}`),
  ];
}

// The server sorts the parts, the worst first, and so the nodes come in that order, too.
const nodeLine = ([node, parts]) => line(nodeLink(node), mark(parts[0].state), detail(...countText(parts)));

function content({ verdict, parts }, node, scanButton) {
  const byNode = [...Map.groupBy(parts, (part) => part.node)];
  const isOfCluster = byNode.length > 1;
  const [problems, others] = [parts.filter(isProblem), parts.filter((part) => !isProblem(part))];
  const [oldest] = parts.flatMap((part) => part.at || []).sort();
  const title = t(`diskhealth.verdict.${verdict}`);
  const buttons = [
    scanButton,
    node && h("a", { class: "btn compact", href: to("storage", "health") }, t("diskhealth.all")),
  ];
  return [
    statusNote(
      statusKind(MARKS[verdict]),
      node ? `${parts[0]?.node ?? node}: ${title}` : title,
      oldest ? [t("diskhealth.scanned"), " ", time(oldest)] : "",
      h("div", { class: "btns" }, buttons),
    ),
    problems.length > 0 &&
      section(
        t("over.needs"),
        problems.map((part) => partLine(part, isOfCluster)),
      ),
    isOfCluster
      ? section(t("place.nodes"), byNode.map(nodeLine))
      : others.length > 0 &&
        section(
          t("diskhealth.sound"),
          others.map((part) => partLine(part, false)),
        ),
  ].filter(Boolean);
}

function healthView(node) {
  const error = errorBox();
  const body = h("div", { class: "sections" }, h("p", { class: "muted" }, t("loading")));
  const scanButton = smallButton(t("diskhealth.scan"), scan);
  let health = null;
  const draw = () => health && replaceKeepingFocus(body, content(health, node, scanButton));

  function show(answer) {
    health = answer;
    error.clear();
    draw();
  }

  // An old verdict is not left standing as if it were current.
  function fail(problem) {
    health = null;
    body.replaceChildren(h("div", { class: "btns" }, scanButton));
    error.show(problem);
  }

  async function scan() {
    if (scanButton.ariaBusy) return;
    [scanButton.ariaBusy, scanButton.textContent] = ["true", t("diskhealth.scanning")];
    await live.load(pathOf(node, 0));
    [scanButton.ariaBusy, scanButton.textContent] = [null, t("diskhealth.scan")];
  }

  const live = liveAnswer(pathOf(node, MAX_AGE_S), TABLES, show, fail);
  // The names become links once these lists are loaded; after that `changed` has the changed rows.
  const stops = [live.end, ...["vms", "pools"].map((kind) => watch(kind, (changed) => changed.size || draw()))];
  return {
    element: h(
      "div",
      { class: "loaded-list" },
      error.box,
      body,
      h("p", { class: "muted small pad" }, t("diskhealth.note")),
    ),
    end: () => stops.forEach((stop) => stop()),
  };
}

/** The page, for all nodes or for one. */
export const diskHealthPage = (node = "") => storagePage("health", () => [healthView(node)]);

/** The section on the page of a node. Returns {element, end()}. */
export function nodeDiskHealth(node) {
  const link = h("a", { class: "link", href: to("storage", "health", node) }, t("diskhealth.details"));
  const head = h("div", { class: "section-head" }, h("h2", {}, t("storage.health")), h("span", { class: "end" }, link));
  const list = h("ul", { class: "lines" }, h("li", { class: "muted" }, t("loading")));
  const problemLine = (part) => h("li", {}, serverText(part.says_said, part.says, "grow secondary"));
  const show = ({ verdict, parts }) =>
    list.replaceChildren(
      h("li", {}, mark(verdict), h("span", { class: "end" }, countText(parts)[0])),
      ...parts.filter(isProblem).slice(0, MAX_PROBLEMS_ON_NODE_PAGE).map(problemLine),
    );
  const fail = (problem) =>
    list.replaceChildren(h("li", {}, mark("unknown"), h("span", { class: "grow muted" }, problem.message)));
  return {
    element: h("section", { class: "section disk-health" }, head, list),
    end: liveAnswer(pathOf(node, MAX_AGE_S), TABLES, show, fail).end,
  };
}
