// A list from which the user ticks VMs.
import { mebibytes, number, t } from "../../i18n.js";
import { h } from "../dom.js";
import { hasAllWords } from "../frame/search_words.js";
import { checkbox, textInput } from "./fields.js";

const MAX_LINES = 200;

/** A list of VMs with a filter, and a checkbox for each. `chosen`: those ticked at first. Returns {element, chosen()}. */
export function vmChoice(vms, { chosen: ticked = [], onChange = () => {} } = {}) {
  const chosen = new Set(ticked);
  const filter = textInput("filter", { type: "search", placeholder: t("selector.filter"), "aria-label": t("selector.filter") });
  const list = h("ul", { class: "vm-choice", "aria-label": t("place.machines") });
  const count = h("span", { class: "muted", role: "status" });
  const all = checkbox(t("selection.all"), { oninput: ({ target }) => (choose(matching(), target.checked), drawList(), onChange()) });
  function matching() {
    return vms.filter((vm) => hasAllWords([vm.name, vm.node, vm.project, ...(vm.tags ?? [])].join(" "), filter.value));
  }
  function choose(some, isChosen) {
    for (const vm of some) chosen[isChosen ? "add" : "delete"](vm);
    count.textContent = t("selection.count", { n: number(chosen.size) });
    all.control.checked = matching().length > 0 && matching().every((vm) => chosen.has(vm));
  }
  const line = (vm) =>
    h(
      "li",
      {},
      checkbox(vm.name, { checked: chosen.has(vm), oninput: ({ target }) => (choose([vm], target.checked), onChange()) }),
      h("span", { class: "muted clip" }, [vm.project, vm.node, vm.disk_gb && mebibytes(vm.disk_gb * 1024)].filter(Boolean).join(" · ")),
    );
  function drawList() {
    const shown = matching();
    list.replaceChildren(...shown.slice(0, MAX_LINES).map(line));
    if (shown.length > MAX_LINES) list.append(h("li", { class: "muted" }, t("squares.more", { n: number(shown.length - MAX_LINES) })));
    if (!shown.length) list.append(h("li", { class: "muted" }, t("selector.no-match")));
    choose([], true);
  }
  filter.addEventListener("input", drawList);
  filter.addEventListener("keydown", (event) => event.key === "Enter" && event.preventDefault());
  drawList();
  return {
    element: h("div", {}, filter, h("div", { class: "vm-choice-head" }, all, count), list),
    chosen: () => vms.filter((vm) => chosen.has(vm)),
  };
}
