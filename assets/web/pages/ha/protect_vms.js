// The dialog that protects several VMs. It stores the setting, and the cluster does the rest.
import { resultList } from "../../components/batch_results.js";
import { h } from "../../components/dom.js";
import { confirm, dialog } from "../../components/forms/dialog.js";
import { checkbox, textInput } from "../../components/forms/fields.js";
import { statusNote } from "../../components/status_note.js";
import { toast } from "../../components/toast.js";
import { failoverPolicy, missingNodes } from "../../failover_state.js";
import { send } from "../../http.js";
import { loadTexts, mebibytes, number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { reloadSoon, rowsOf } from "../../store.js";

await Promise.all([loadTexts("nodes"), loadTexts("checklist")]);

const MAX_LINES = 200;
const BODY = { protect: true };

/** The VMs without a standby node. */
export const unreplicatedVms = () =>
  [...rowsOf("vms").values()].filter((vm) => vm.ours !== false && !rowsOf("protections").has(vm.id));

const pathOf = (vm) => `/v1/vms/${encodeURIComponent(vm.id)}/settings`;

/** Projects can have VMs with the same name, and the command then needs the ID. */
function commandOf(vm) {
  const isUnique = ![...rowsOf("vms").values()].some((other) => other.name === vm.name && other.id !== vm.id);
  return `girginosvm vm set ${isUnique ? vm.name : vm.id} --protect`;
}

/** A list of VMs with a filter, and a checkbox for each. Returns {element, chosen()}. */
function vmChoice(vms) {
  const chosen = new Set();
  const filter = textInput("filter", { type: "search", placeholder: t("protect.filter"), "aria-label": t("protect.filter") });
  const list = h("ul", { class: "vm-choice", "aria-label": t("place.machines") });
  const count = h("span", { class: "muted", role: "status" });
  const all = checkbox(t("selection.all"), { oninput: ({ target }) => (choose(matching(), target.checked), drawList()) });
  function matching() {
    const text = filter.value.trim().toLowerCase();
    return vms.filter((vm) => [vm.name, vm.node, vm.project, ...(vm.tags ?? [])].join(" ").toLowerCase().includes(text));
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
      checkbox(vm.name, { checked: chosen.has(vm), oninput: ({ target }) => choose([vm], target.checked) }),
      h("span", { class: "muted clip" }, [vm.project, vm.node, mebibytes(vm.disk_gb * 1024)].filter(Boolean).join(" · ")),
    );
  function drawList() {
    const shown = matching();
    list.replaceChildren(...shown.slice(0, MAX_LINES).map(line));
    if (shown.length > MAX_LINES) list.append(h("li", { class: "muted" }, t("squares.more", { n: number(shown.length - MAX_LINES) })));
    if (!shown.length) list.append(h("li", { class: "muted" }, t("protect.no-match")));
    choose([], true);
  }
  filter.addEventListener("input", drawList);
  filter.addEventListener("keydown", (event) => event.key === "Enter" && event.preventDefault());
  drawList();
  return {
    element: h("div", { class: "pad" }, filter, h("div", { class: "vm-choice-head" }, all, count), list),
    chosen: () => vms.filter((vm) => chosen.has(vm)),
  };
}

/** `obstacle`: why the VMs will not be protected although they get a standby node, or nothing. */
async function protectAll(vms, obstacle) {
  const { element, show } = resultList(t("protect.title"));
  const close = h("button", { type: "button", class: "btn", onclick: () => box.close() }, t("close"));
  const warning = obstacle && statusNote("attn", obstacle);
  const box = dialog(t("protect.title"), [warning, element, h("p", { class: "muted small pad" }, t("protect.continues"))], [close]);
  element.addEventListener("click", (event) => event.target.closest("a") && box.close());
  for (const vm of vms) show(vm, "queued");
  for (const vm of vms) {
    try {
      await send("POST", pathOf(vm), BODY);
      show(vm, "done", t("protect.stored"));
    } catch (problem) {
      show(vm, "failed", problem.message);
      if (!box.open) toast(t("said.failed", { what: vm.name, why: problem.message }), "fault");
    }
  }
}

/** Ask which VMs to protect. `arms`: it proposes to switch failover on, too. */
export function protectVms({ arms = false } = {}) {
  const vms = unreplicatedVms().sort((a, b) => a.name.localeCompare(b.name, undefined, { numeric: true }));
  const choice = vmChoice(vms);
  const advice = missingNodes() ? t("protect.few-nodes") : failoverPolicy()?.armed === false && t("protect.disarmed");
  const mayArm = advice && !missingNodes() && isAllowed("ha.arm");
  const arming = mayArm && checkbox(t("protect.arm"), { name: "arm", checked: arms });
  const isArming = () => Boolean(arming) && arming.control.checked;
  const adviceLines = arming
    ? [arming, h("p", { class: "also" }, t("ha.arm.waits"))]
    : advice && h("p", { class: "also note" }, advice);
  const { box } = confirm({
    title: t("protect.title"),
    button: t("protect.do"),
    body: vms.length
      ? [h("p", {}, t("protect.say")), choice.element, adviceLines]
      : h("p", {}, t("protect.nothing")),
    isReady: () => choice.chosen().length > 0,
    equivalent: () => ({
      line: (isArming() ? "girginosvm ha arm\n" : "") + (choice.chosen().map(commandOf).join("\n") || "girginosvm vm set VM --protect"),
      method: "POST",
      path: pathOf(choice.chosen()[0] ?? { id: "VM" }),
      body: BODY,
    }),
    async action() {
      if (!isArming()) return;
      await send("POST", "/v1/ha/arm", {});
      reloadSoon("failover", 0);
    },
    afterwards: () => protectAll(choice.chosen(), !isArming() && advice),
  });
  box.querySelector("[name=filter]")?.focus();
}
