// The dialog that protects several VMs. It stores the setting, and the cluster does the rest.
import { resultList } from "../../components/batch_results.js";
import { h } from "../../components/dom.js";
import { confirm, dialog } from "../../components/forms/dialog.js";
import { checkbox } from "../../components/forms/fields.js";
import { vmChoice } from "../../components/forms/vm_picker.js";
import { statusNote } from "../../components/status_note.js";
import { toast } from "../../components/toast.js";
import { failoverPolicy, missingNodes } from "../../failover_state.js";
import { send } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { reloadSoon, rowsOf } from "../../store.js";

await Promise.all([loadTexts("nodes"), loadTexts("checklist")]);

const BODY = { protect: true };

/** The VMs without a standby node. */
const unreplicatedVms = () =>
  [...rowsOf("vms").values()].filter((vm) => vm.ours !== false && !rowsOf("protections").has(vm.id));

const pathOf = (vm) => `/v1/vms/${encodeURIComponent(vm.id)}/settings`;

/** Projects can have VMs with the same name, and the command then needs the ID. */
function commandOf(vm) {
  const isUnique = ![...rowsOf("vms").values()].some((other) => other.name === vm.name && other.id !== vm.id);
  return `girginosvm vm set ${isUnique ? vm.name : vm.id} --protect`;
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
      ? [h("p", {}, t("protect.say")), h("div", { class: "pad" }, choice.element), adviceLines]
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
