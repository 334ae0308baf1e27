// What the tree and the grid of VMs share: rows in groups, highlighting of changes, and a fixed order under the
// pointer.
import { watchCluster } from "../../cluster_state.js";
import { t } from "../../i18n.js";
import { watch, watchStream } from "../../store.js";
import { h } from "../dom.js";
import { virtualList } from "./virtual_list.js";
import { groupByDomain, keepOrder, vmOrder } from "./vm_groups.js";

/**
 * `body`: the element that contains the lines. `columns`, `empty`: as in `table`. `linesOf(groups)`: the lines for a
 * virtual list. `mark()`: update what changes in visible lines without building them again.
 */
export function groupedView({ body, columns, empty, linesOf, mark }) {
  let rows = [];
  let groups = [];
  let sort = null;
  let isPointerInside = false;
  let loading = true;
  let lastVersion = 0;
  const versions = new WeakMap();
  const changedIds = new Set();
  const placeholder = h("div", { class: "none" }, h("p", { class: "secondary pad-in" }, t("loading")));
  const grouped = {
    isFiltered: false,
    view: virtualList(body, placeholder, { onMove: mark, onResize: () => arrange() }),
    versionOf,
    arrange,
    show,
    end,
    order(newSort) {
      sort = newSort;
    },
    highlight: (element, id) => changedIds.delete(id) && element.classList.add("changed"),
  };
  body.addEventListener("pointerenter", (event) => {
    isPointerInside = event.pointerType === "mouse";
  });
  body.addEventListener("pointerleave", () => {
    if (isPointerInside) {
      isPointerInside = false;
      arrange();
    }
  });
  body.addEventListener("animationend", (event) => event.target.classList.remove("changed"));

  /** A number that is different for each version of a row. */
  function versionOf(row) {
    if (!versions.has(row)) versions.set(row, (lastVersion += 1));
    return versions.get(row);
  }

  /** `keepsOrder`: no line may move, as the pointer may be on one. */
  function arrange(keepsOrder = isPointerInside) {
    if (loading) return;
    const previousVms = new Map(groups.flatMap(({ nodes }) => nodes.map((node) => [node.id, node.vms])));
    groups = groupByDomain(rows, { order: vmOrder(columns, sort), hidesEmpty: grouped.isFiltered });
    if (keepsOrder)
      for (const { nodes } of groups)
        for (const node of nodes) node.vms = keepOrder(node.vms, previousVms.get(node.id) ?? []);
    placeholder.replaceChildren(...(!rows.length && empty ? [empty()] : []));
    grouped.view.show(linesOf(groups));
  }

  /** As in `table`; `filtered`: some rows are left out. */
  function show(newRows, changed = null, filtered = false) {
    const keepsOrder = isPointerInside && changed !== null && !loading;
    loading = false;
    rows = newRows;
    grouped.isFiltered = filtered;
    for (const id of changed ?? []) changedIds.add(`vm ${id}`);
    arrange(keepsOrder);
    changedIds.clear();
  }

  const rearrange = () => arrange();
  const stops = [
    watch("nodes", rearrange),
    watchCluster(rearrange),
    watchStream((type) => type === "connection" && rearrange()),
  ];
  function end() {
    stops.forEach((stop) => stop());
    grouped.view.end();
  }
  return grouped;
}

/** Whether a click opens a link in its own way, or selects text. */
export const isOwnLinkOrSelection = (event) =>
  Boolean(
    getSelection()?.toString() || (event.target.closest("a") && (event.ctrlKey || event.metaKey || event.shiftKey)),
  );
