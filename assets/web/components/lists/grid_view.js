// VMs as tiles, grouped by node: hundreds at a glance, each with the shape and name of its state.
import { mebibytes, number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { memoryLimit } from "../capacity.js";
import { h } from "../dom.js";
import { isStale, nodeState, stateMark, statusKind, vmMark } from "../status.js";
import { memoryCell } from "../vm_size.js";
import { groupedView, isOwnLinkOrSelection } from "./grouped_view.js";
import { groupRunningText, nodeTags } from "./vm_groups.js";

/** Takes the same as `treeView`. A row of the grid is the heading of a node, or as many tiles as fit. */
export function gridView({ label, columns, open, empty, address }) {
  let selected = null;
  let active = null;
  let lines = [];
  const body = h("div", {
    class: "tiles",
    role: "grid",
    tabindex: "0",
    "aria-label": label,
    onkeydown: handleKey,
    onclick: handleClick,
    onfocus: () => active === null && activate(0, 0),
  });
  const grouped = groupedView({ body, columns, empty, linesOf, mark: updateCells });
  const { view } = grouped;

  /** How many tiles fit in a row. */
  function tilesPerRow() {
    const available = view.width() - 2 * view.length("--tile-pad") + view.length("--tile-gap");
    return Math.max(1, Math.floor(available / (view.length("--tile-width") + view.length("--tile-gap"))));
  }

  function linesOf(groups) {
    const columnCount = tilesPerRow();
    const heights = { head: view.length("--tile-head"), tiles: view.length("--tile-line") };
    lines = groups.flatMap(({ domain, nodes }) =>
      nodes.flatMap((group) => {
        const rows = [
          {
            id: `head ${group.id}`,
            cells: [`node ${group.id}`],
            height: heights.head,
            get fingerprint() {
              return headSign(group, domain);
            },
            build: () => buildHeading(group, domain),
            group,
          },
        ];
        for (let n = 0; n < group.vms.length; n += columnCount) {
          const vms = group.vms.slice(n, n + columnCount);
          rows.push({
            id: `tiles ${group.id} ${n}`,
            cells: vms.map((vm) => `vm ${vm.id}`),
            vms,
            height: heights.tiles,
            get fingerprint() {
              return vms.map((vm) => `${grouped.versionOf(vm)} ${isStale(vm)}`).join();
            },
            build: () => row(vms.map(tile), "tile-row"),
          });
        }
        return rows;
      }),
    );
    body.style.setProperty("--tiles", String(columnCount));
    body.setAttribute("aria-rowcount", String(lines.length));
    body.setAttribute("aria-colcount", String(columnCount));
    if (!activePosition()) active = null;
    return lines;
  }

  const row = (cells, kind) => h("div", { class: kind, role: "row" }, cells);

  function headSign({ node, name, vms }, domain) {
    return JSON.stringify([
      grouped.isFiltered,
      name,
      domain,
      vms.length && groupRunningText(vms),
      node && [nodeState(node), nodeTags(node), node.memory_used_mb, memoryLimit(node)],
    ]);
  }

  function buildHeading({ id, node, name, vms }, domain) {
    const summary = grouped.isFiltered
      ? t("filter.found", { n: number(vms.length) })
      : vms.length
        ? groupRunningText(vms)
        : t("tree.empty");
    return row(
      h(
        "div",
        { class: "tile-head", role: "gridcell", id: `cell-node-${id}`, "data-cell": `node ${id}` },
        node
          ? h("a", { class: "strong clip", href: to("nodes", node.name), tabindex: "-1" }, node.name)
          : h("b", { class: "clip" }, name || t("tree.nowhere")),
        stateMark(node ? nodeState(node) : "unknown"),
        node && nodeTags(node).map((text) => h("span", { class: "tag hide-narrow" }, text)),
        domain && h("span", { class: "tag hide-narrow" }, domain),
        h(
          "span",
          { class: "end" },
          h("span", {}, summary),
          node &&
            h(
              "span",
              { class: "hide-narrow" },
              t("of.provisioned", { used: mebibytes(node.memory_used_mb), all: mebibytes(memoryLimit(node)) }),
            ),
        ),
      ),
      "tile-top",
    );
  }

  function tile(vm) {
    const kind = isStale(vm) ? "unknown" : vm.problem ? "fault" : statusKind(vm.state);
    return h(
      "div",
      {
        class: `tile ${kind}${vm.isRemoved ? " removed" : ""}`,
        role: "gridcell",
        id: `cell-vm-${vm.id}`,
        "data-cell": `vm ${vm.id}`,
      },
      h("a", { class: "strong clip", href: address(vm), tabindex: "-1", title: vm.name }, vm.name),
      vmMark(vm),
      !isStale(vm) && h("span", { class: "size" }, memoryCell(vm)), // "Last known" needs the whole line
    );
  }

  function updateCells() {
    for (const cell of body.querySelectorAll("[data-cell]")) {
      const id = cell.dataset.cell;
      cell.classList.toggle("active", id === active);
      if (id.startsWith("vm ")) cell.setAttribute("aria-selected", String(id === `vm ${selected}`));
      grouped.highlight(cell, id);
    }
    const rowNumbers = new Map(lines.map((line, n) => [line.id, n + 1]));
    for (const element of body.children)
      if (rowNumbers.has(element.dataset.line))
        element.setAttribute("aria-rowindex", String(rowNumbers.get(element.dataset.line)));
    const activeCell = active && body.querySelector(`[data-cell="${CSS.escape(active)}"]`);
    if (activeCell) body.setAttribute("aria-activedescendant", activeCell.id);
    else body.removeAttribute("aria-activedescendant");
  }

  /** The active cell as [row, column]. */
  function activePosition() {
    const y = lines.findIndex((line) => line.cells.includes(active));
    return y < 0 ? null : [y, lines[y].cells.indexOf(active)];
  }

  function activate(y, x) {
    const line = lines[Math.max(0, Math.min(lines.length - 1, y))];
    if (!line) return;
    active = line.cells[Math.min(x, line.cells.length - 1)];
    view.reveal(line.id);
  }

  /** Move the active cell, across the ends of rows. */
  function step(distance) {
    const cells = lines.flatMap((line, y) => line.cells.map((_, x) => [y, x]));
    const position = activePosition();
    const index = position ? cells.findIndex(([y, x]) => y === position[0] && x === position[1]) + distance : 0;
    if (cells.length) activate(...cells[Math.max(0, Math.min(cells.length - 1, index))]);
  }

  function openActive() {
    const [y, x] = activePosition() ?? [];
    if (y === undefined) return;
    const { vms, group } = lines[y];
    if (vms) {
      if (!vms[x].isRemoved) open(vms[x]);
    } else if (group.node) go(to("nodes", group.node.name));
  }

  function handleKey(event) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const [y, x] = activePosition() ?? [0, 0];
    const actions = {
      ArrowRight: () => step(1),
      ArrowLeft: () => step(-1),
      ArrowDown: () => activate(y + 1, x),
      ArrowUp: () => activate(y - 1, x),
      PageDown: () => activate(y + 8, x),
      PageUp: () => activate(y - 8, x),
      Home: () => activate(0, 0),
      End: () => activate(lines.length - 1, Infinity),
      Enter: openActive,
    };
    if (!actions[event.key]) return;
    event.preventDefault();
    event.stopPropagation();
    actions[event.key]();
  }

  function handleClick(event) {
    const id = event.target.closest("[data-cell]")?.dataset.cell;
    if (!id || isOwnLinkOrSelection(event)) return;
    active = id;
    updateCells();
    if (!id.startsWith("vm ")) return;
    event.preventDefault();
    body.focus({ preventScroll: true });
    openActive();
  }

  return {
    element: view.scroll,
    grid: body,
    step,
    open: openActive,
    order: grouped.order,
    show: grouped.show,
    end: grouped.end,
    select(id) {
      selected = id;
      if (id !== null) active = `vm ${id}`;
      updateCells();
    },
  };
}
