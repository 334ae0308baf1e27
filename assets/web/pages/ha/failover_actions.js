// Dialogs for automatic failover: switch it on and off for the cluster, and change it for one VM.
import { h } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { toast } from "../../components/toast.js";
import { failoverPolicy, missingNodes, protectionOf, secondsText } from "../../failover_state.js";
import { send } from "../../http.js";
import { duration, number, t } from "../../i18n.js";
import { reloadSoon, rowsOf } from "../../store.js";
import { path } from "../vm/vm_actions.js";

const MAX_PRIORITY = 1000;
const MAX_MINUTES = 30 * 24 * 60;

/** `verb`: names the texts, which take `values`. `request(form)`: {line, path, body}. `check(form)` may throw. */
function confirmChange(verb, values, request, { content = null, danger = false, check = () => {}, say = "" } = {}) {
  confirm({
    title: t(`ha.${verb}.title`, values),
    body: [h("p", {}, say || t(`ha.${verb}.say`, values)), content],
    button: t(`ha.${verb}.do`),
    danger,
    equivalent: (form) => ({ method: "POST", ...request(form) }),
    async action(form) {
      check(form);
      await send("POST", request(form).path, request(form).body);
      reloadSoon("failover", 0);
      reloadSoon("protections", 0);
      reloadSoon("probes", 0);
      toast(t(`ha.${verb}.done`, values), "ok");
    },
  });
}

/** `verb`: arm or disarm. */
export function switchFailover(verb) {
  const advice = missingNodes()
    ? h("p", { class: "also note" }, t("failover.few-nodes"))
    : h("p", { class: "also" }, t("ha.arm.waits"));
  const { stale_after_s: staleAfterS, dead_after_ms: deadAfterMs, lease_wait_ms: leaseWaitMs } = failoverPolicy();
  const isFast = verb === "arm" && deadAfterMs > 0;
  const say = isFast && t("ha.arm.fast", { time: secondsText(deadAfterMs), network: secondsText(leaseWaitMs) });
  confirmChange(
    verb,
    { time: duration(staleAfterS) },
    () => ({ line: `girginosvm ha ${verb}`, path: `/v1/ha/${verb}` }),
    { content: verb === "arm" && advice, danger: verb === "disarm", say },
  );
}

/** Set how long a standby node may be unreachable until its VMs get new copies. */
export function setReplaceAfter() {
  const minutes = Math.round(failoverPolicy().replace_after_s / 60);
  const input = h("input", { class: "input short", type: "number", value: minutes, min: 0, max: MAX_MINUTES, required: true });
  const value = () => (Number(input.value) ? `${Number(input.value)}m` : "off");
  const request = () => ({
    line: `girginosvm ha arm --replace-after ${value()}`,
    path: "/v1/ha/arm",
    body: { replace_after: value() },
  });
  confirmChange("replace-after", {}, request, {
    content: h("label", { class: "field" }, h("span", {}, t("ha.replace-after.minutes")), input),
    check() {
      if (!input.validity.valid) throw new Error(t("ha.replace-after.range", { max: number(MAX_MINUTES) }));
    },
  });
  input.focus();
  input.select();
}

/** `verb`: pause, resume or unflap. */
export function changeFailover(vm, verb) {
  confirmChange(verb, { name: vm.name }, () => ({
    line: `girginosvm ha set ${vm.name} --${verb === "unflap" ? "end-hold" : verb}`,
    path: path(vm, `ha/${verb}`),
  }));
}

/** Set which VMs of a failed host start first. */
export function setPriority(vm) {
  const limits = { min: 0, max: MAX_PRIORITY, required: true };
  const input = h("input", { class: "input short", type: "number", value: protectionOf(vm).priority, ...limits });
  const request = () => ({
    line: `girginosvm ha set ${vm.name} --priority ${Number(input.value)}`,
    path: path(vm, "ha/priority"),
    body: { priority: Number(input.value) },
  });
  confirmChange("priority", { name: vm.name }, request, {
    content: h("label", { class: "field" }, h("span", {}, t("col.priority")), input),
    check() {
      if (!input.validity.valid) throw new Error(t("ha.priority.range", { max: number(MAX_PRIORITY) }));
    },
  });
  input.focus();
  input.select();
}

/** Set whether a VM returns to its former node by itself. */
export function switchFailback(vm, isOn) {
  confirmChange(isOn ? "failback-on" : "failback-off", { name: vm.name }, () => ({
    line: `girginosvm ha set ${vm.name} --${isOn ? "" : "no-"}failback`,
    path: path(vm, "ha/priority"),
    body: { failback: isOn },
  }));
}

/** Migrate all VMs back that have failed over from the node with this name. */
export function failBack(node) {
  const names = [...rowsOf("protections").values()].filter((row) => row.former_node === node).map((row) => row.vm);
  confirmChange("failback", { node, names: names.join(", ") }, () => ({
    line: `girginosvm ha failback ${node}`,
    path: `/v1/nodes/${encodeURIComponent(node)}/failback`,
  }));
}
