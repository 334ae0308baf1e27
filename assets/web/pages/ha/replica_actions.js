// Dialogs for replicated disks: begin and end the replication, run a VM on its other node, and choose one of two copies.
import { h, shape } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { wouldRestart } from "../../failover_state.js";
import { send } from "../../http.js";
import { bytes, t } from "../../i18n.js";
import { isCopyStale, otherCopy, takeoverNode, vmCopy } from "../../replica_state.js";
import { reloadSoon } from "../../store.js";
import { path, sendAction, targetChoice } from "../vm/vm_actions.js";

/** Keep the disks of a VM on a second node, too. With `old`, the new copy replaces that one. */
export function replicate(vm, old = null) {
  const target = targetChoice(vm, { except: old?.node, offersAny: !old || isCopyStale(old) });
  const [verb, values] = [old ? "replace-copy" : "replicate", { name: vm.name, node: old?.node }];
  const failoverOnly = h("input", { type: "checkbox", name: "failover_only" });
  const requestBody = (form) => ({ ...target.requestBody(form), ...(failoverOnly.checked && { failover_only: true }) });
  confirm({
    title: t(`${verb}.title`, values),
    button: t(`${verb}.do`),
    equivalent: (form) => ({
      line: `girginosvm ha protect ${vm.name}${target.flags(form)}${failoverOnly.checked ? " --failover-only" : ""}`,
      method: "POST",
      path: path(vm, "replicas"),
      body: requestBody(form),
    }),
    body: [
      h("p", {}, t(`${verb}.say`, values)),
      target.fields,
      h("label", { class: "checkbox" }, failoverOnly, h("span", {}, t("replicate.failover-only"))),
    ],
    action: (form) => sendAction(vm, "replicas", requestBody(form), "said.replicate"),
  });
}

/** Keep the disks on the VM's node only. */
export function endReplication(vm, row) {
  const other = otherCopy(row)?.node;
  confirm({
    title: t("unreplicate.title", { name: vm.name }),
    button: t("unreplicate.do"),
    equivalent: { line: `girginosvm ha unprotect ${vm.name}`, method: "DELETE", path: path(vm, "replicas") },
    body: [
      h("p", {}, t("unreplicate.say", { name: vm.name, node: vm.node })),
      other && h("p", { class: "also" }, t("unreplicate.deleted", { node: other })),
    ],
    action: () => sendAction(vm, "replicas", {}, "said.unreplicate", "DELETE"),
  });
}

/** Run a VM on the node with its other copy. Its own node must be off, or the VM runs twice. */
export function takeOver(vm, row) {
  const [old, node] = [vmCopy(row).node, takeoverNode(row)];
  const values = { name: vm.name, node, old };
  confirm({
    title: t("takeover.title", values),
    name: vm.name,
    nameLabel: (name) => t("takeover.type", { name, old }),
    danger: true,
    button: t("takeover.do", values),
    equivalent: { line: `girginosvm vm recover --from-replica ${vm.name}`, method: "POST", path: path(vm, "replicas/promote") },
    body: [
      h(
        "div",
        { class: "status-note fault" },
        shape("fault"),
        h("p", {}, h("b", {}, t("takeover.off", values)), ` ${t("takeover.twice")}`),
      ),
      h("p", { class: "also" }, t(vm.desired === "off" ? "takeover.say.off" : "takeover.say", values)),
      wouldRestart(vm) && h("p", { class: "also note" }, t("takeover.automatic", values)),
    ],
    action: () => sendAction(vm, "replicas/promote", {}, "said.takeover"),
  });
}

/** Use the copies again that DRBD has detached after an error. */
export function attachCopies(vm) {
  const request = { method: "POST", path: "/v1/replicas/reconnect", body: { vm: vm.id } };
  confirm({
    title: t("attach-copy.title", { name: vm.name }),
    button: t("attach-copy.do"),
    equivalent: { line: `girginosvm ha repair ${vm.name}`, ...request },
    body: [h("p", {}, t("attach-copy.say"))],
    async action() {
      await send(request.method, request.path, request.body);
      reloadSoon("replicas", 0);
      toast(t("said.attach-copy", { name: vm.name }), "work");
    },
  });
}

/** One copy as a choice: what it has, and whether it can be overwritten. */
function copyChoice(copy, isInUse) {
  return h(
    "label",
    { class: "checkbox copy-choice" },
    h("input", { type: "radio", name: "discard", value: copy.node, disabled: isInUse, checked: !isInUse }),
    h(
      "span",
      {},
      h("b", { class: "strong" }, t(isInUse ? "discard.keep" : "discard.overwrite", { node: copy.node })),
      h("span", { class: "secondary" }, t(`copy.${copy.role}`), copy.since && [", ", t("discard.since"), " ", time(copy.since)]),
      h("span", { class: "secondary" }, t("discard.differs", { size: bytes(copy.changed_bytes) })),
    ),
  );
}

/** Decide which of two copies is overwritten, after both were written separately. */
export function chooseCopy(vm, row) {
  const own = vmCopy(row);
  const requestBody = (form) => ({ vm: vm.id, discard: form.get("discard") });
  confirm({
    title: t("discard.title", { name: vm.name }),
    name: vm.name,
    danger: true,
    button: t("discard.do"),
    equivalent: (form) => ({
      line: `girginosvm ha repair ${vm.name} --discard ${form.get("discard")}`,
      method: "POST",
      path: "/v1/replicas/reconnect",
      body: requestBody(form),
    }),
    body: [
      h("p", {}, t("discard.say")),
      h(
        "fieldset",
        { class: "copy-choices" },
        h("legend", { class: "screen-reader-only" }, t("discard.legend")),
        [own, otherCopy(row)].map((copy) => copyChoice(copy, copy === own)),
      ),
      h("p", { class: "also" }, t("discard.other", { node: own.node, other: otherCopy(row).node })),
    ],
    async action(form) {
      await send("POST", "/v1/replicas/reconnect", requestBody(form));
      reloadSoon("replicas", 0);
      toast(t("said.discard", { node: form.get("discard") }), "work");
    },
  });
}
