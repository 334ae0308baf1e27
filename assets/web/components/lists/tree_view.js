// Failure domains, nodes and VMs as a tree (WAI-ARIA treeview): one tab stop; arrow keys move, expand and collapse.
import { number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { memoryLimit, memoryUse } from "../capacity.js";
import { h, icon } from "../dom.js";
import { isStale, nodeState, stateMark, vmMark } from "../status.js";
import { memoryCell, vcpuCell } from "../vm_size.js";
import { groupedView, isOwnLinkOrSelection } from "./grouped_view.js";
import { groupRunningText, nodeTags } from "./vm_groups.js";

// With more VMs, nodes are collapsed at first.
const MAX_VMS_TO_EXPAND = 200;
// What the user expanded and collapsed, until the page is reloaded.
const expandedByUser = new Map();

const sum = (rows, field) => rows.reduce((total, row) => total + (row?.[field] ?? 0), 0);

/** Takes the same as `table`; sorted by `order`. */
export function treeView({ label, columns, open, empty, address }) {
  let selected = null;
  let active = null;
  let items = [];
  const body = h("div", {
    class: "tree",
    role: "tree",
    tabindex: "0",
    "aria-label": label,
    onkeydown: handleKey,
    onclick: handleClick,
    onfocus: () => active === null && step(0),
  });
  const grouped = groupedView({ body, columns, empty, linesOf, mark: updateLines });
  const { view } = grouped;

  const isOpen = (id, kind) =>
    grouped.isFiltered
      ? (expandedByUser.get(`only ${id}`) ?? true)
      : (expandedByUser.get(id) ?? (kind === "domain" || rowsOf("vms").size <= MAX_VMS_TO_EXPAND));

  /** Expand or collapse items; the active one stays visible. */
  function toggle(branches, expand) {
    for (const item of branches)
      if (item.expanded !== undefined)
        expandedByUser.set(grouped.isFiltered ? `only ${item.id}` : item.id, expand ?? !item.expanded);
    grouped.arrange();
    if (active !== null && document.activeElement === body) view.reveal(active);
  }

  function linesOf(groups) {
    items = [];
    const flat = groups.length === 1 && !groups[0].domain;
    groups.forEach((group, n) => {
      if (flat) return group.nodes.forEach((node, m) => addNode(node, 1, m, group.nodes.length, null));
      const item = {
        id: `domain ${group.domain}`,
        kind: "domain",
        level: 1,
        index: n,
        count: groups.length,
        parent: null,
        group,
      };
      item.expanded = isOpen(item.id, "domain");
      items.push(item);
      if (item.expanded) group.nodes.forEach((node, m) => addNode(node, 2, m, group.nodes.length, item));
    });
    if (!items.some((item) => item.id === active)) active = null;
    const height = view.length("--tree-line");
    return items.map((item) => ({
      id: item.id,
      height,
      get fingerprint() {
        return fingerprintOf(item);
      },
      build: () => buildLine(item),
    }));
  }

  function addNode(group, level, index, count, parent) {
    const item = {
      id: `node ${group.id}`,
      kind: "node",
      level,
      index,
      count,
      parent,
      group,
      expanded: group.vms.length ? isOpen(`node ${group.id}`, "node") : undefined,
    };
    items.push(item);
    if (item.expanded)
      group.vms.forEach((vm, n) =>
        items.push({
          id: `vm ${vm.id}`,
          kind: "vm",
          level: level + 1,
          index: n,
          count: group.vms.length,
          parent: item,
          vm,
        }),
      );
  }

  function fingerprintOf(item) {
    const position = [grouped.isFiltered, item.level, item.index, item.count, item.expanded];
    if (item.kind === "vm") return JSON.stringify([...position, grouped.versionOf(item.vm), isStale(item.vm)]);
    const { group } = item;
    const nodes = group.nodes ?? [group];
    const vms = nodes.flatMap((node) => node.vms);
    return JSON.stringify([
      ...position,
      vmSummary(vms),
      nodes.map(
        ({ node }) => node && [memoryLimit(node), node.memory_used_mb, node.vcpus, nodeState(node), nodeTags(node)],
      ),
    ]);
  }

  function buildLine(item) {
    const cells = { vm: vmCells, node: nodeCells, domain: domainCells }[item.kind](item);
    return h(
      "div",
      {
        class: `branch ${item.kind} l${item.level}${item.vm?.isRemoved ? " removed" : ""}`,
        role: "treeitem",
        id: `tree-${item.id.replaceAll(" ", "-")}`,
        "aria-level": item.level,
        "aria-setsize": item.count,
        "aria-posinset": item.index + 1,
        "aria-expanded": item.expanded === undefined ? null : String(item.expanded),
      },
      h("span", { class: "t-name" }, item.kind === "vm" ? "" : expandArrow(item), cells.name),
      ["state", "a", "b", "c"].map((key) => h("span", { class: `t-${key}` }, cells[key])),
    );
  }

  function expandArrow(item) {
    return h(
      "span",
      { class: `expand-arrow${item.expanded ? " open" : ""}` },
      item.expanded === undefined ? "" : icon("fold"),
    );
  }

  function vmCells({ vm }) {
    return {
      name: h("a", { class: "clip", href: address(vm), tabindex: "-1" }, vm.name),
      state: vmMark(vm),
      a: vm.addresses?.[0] ?? "",
      b: vcpuCell(vm, " vCPU"),
      c: memoryCell(vm),
    };
  }

  function nodeCells({ group: { node, name, vms } }) {
    const cells = {
      a: vmSummary(vms),
      b: node ? `${number(node.vcpus ?? 0)} vCPU` : "",
      c: node ? memoryUse([node]) : "",
    };
    if (!node)
      return { ...cells, name: h("b", { class: "clip" }, name || t("tree.nowhere")), state: stateMark("unknown") };
    return {
      ...cells,
      state: stateMark(nodeState(node)),
      name: [
        h("a", { class: "strong clip", href: to("nodes", node.name), tabindex: "-1" }, node.name),
        nodeTags(node).map((text) => h("span", { class: "tag" }, text)),
      ],
    };
  }

  function domainCells({ group: { domain, nodes } }) {
    const knownNodes = nodes.map((group) => group.node).filter(Boolean);
    const vms = nodes.flatMap((group) => group.vms);
    return {
      name: h("b", { class: "clip" }, domain || t("tree.no-domain")),
      state: h(
        "span",
        { class: "muted" },
        t(nodes.length === 1 ? "nodes.one" : "nodes.n", { n: number(nodes.length) }),
      ),
      a: vmSummary(vms),
      b: `${number(sum(knownNodes, "vcpus"))} vCPU`,
      c: knownNodes.length ? memoryUse(knownNodes) : "",
    };
  }

  function vmSummary(vms) {
    if (grouped.isFiltered) return t("filter.found", { n: number(vms.length) });
    return vms.length ? groupRunningText(vms) : t("tree.empty");
  }

  /** Update what changes without building a line again. */
  function updateLines() {
    for (const row of body.children) {
      const { line } = row.dataset;
      if (!line) continue;
      row.classList.toggle("active", line === active);
      if (line.startsWith("vm ")) row.setAttribute("aria-selected", String(line === `vm ${selected}`));
      grouped.highlight(row, line);
    }
    const activeElement = active !== null && view.element(active);
    if (activeElement) body.setAttribute("aria-activedescendant", activeElement.id);
    else body.removeAttribute("aria-activedescendant");
  }

  const activePosition = () => items.findIndex((item) => item.id === active);

  function activate(item) {
    if (!item) return;
    active = item.id;
    view.reveal(active);
  }

  function step(distance) {
    const position = activePosition();
    activate(items[Math.max(0, Math.min(items.length - 1, position < 0 ? 0 : position + distance))]);
  }

  function openItem(item) {
    if (item?.kind === "vm") {
      if (!item.vm.isRemoved) open(item.vm);
    } else if (item?.kind === "node" && item.group.node) go(to("nodes", item.group.node.name));
    else if (item) toggle([item]);
  }

  function handleKey(event) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const item = items[activePosition()];
    const moves = { ArrowDown: 1, ArrowUp: -1, PageDown: 15, PageUp: -15, Home: -items.length, End: items.length };
    const actions = {
      ArrowRight: () => (item?.expanded === false ? toggle([item]) : item?.expanded && step(1)),
      ArrowLeft: () => (item?.expanded ? toggle([item]) : activate(item?.parent)),
      Enter: () => openItem(item),
      " ": () => item && toggle([item]),
      "*": () =>
        toggle(
          items.filter((other) => other.parent === item?.parent),
          true,
        ),
    };
    const action = event.key in moves ? () => step(moves[event.key]) : actions[event.key];
    if (!action) return;
    event.preventDefault();
    event.stopPropagation();
    action();
  }

  function handleClick(event) {
    const item = items.find((candidate) => candidate.id === event.target.closest("[data-line]")?.dataset.line);
    if (!item || isOwnLinkOrSelection(event)) return;
    active = item.id;
    if (item.kind === "vm") {
      event.preventDefault();
      body.focus({ preventScroll: true });
      openItem(item);
    } else if (!event.target.closest("a")) toggle([item]);
    updateLines();
  }

  return {
    element: view.scroll,
    grid: body,
    step,
    open: () => openItem(items[activePosition()]),
    order: grouped.order,
    show: grouped.show,
    end: grouped.end,
    select(id) {
      selected = id;
      if (id !== null) active = `vm ${id}`;
      updateLines();
    },
  };
}
