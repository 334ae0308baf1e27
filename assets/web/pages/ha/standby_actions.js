// Dialogs for a VM in shared pools: choose its standby node, do without one, and run it on another node.
import { h } from "../../components/dom.js";
import { statusNote } from "../../components/status_note.js";
import { protectionOf, wouldRestart } from "../../failover_state.js";
import { loadTexts, t } from "../../i18n.js";
import { sharedTargets } from "../../replica_state.js";
import { vmDialog } from "../vm/vm_dialog.js";

await loadTexts("shared");

const isOnLun = (pools) => pools.some((pool) => pool.shared.lun);
const nodeField = (choices) => ({ choices, labelText: t("migrate.target"), "x-form": { hint: "reaching-node" } });

/** Give a VM its first standby node, or another one. `pools`: those of its disks. */
export function chooseStandby(vm, pools) {
  const old = protectionOf(vm)?.standby;
  const fits = (node) => ![vm.node, old].includes(node) && pools.every((pool) => pool.reached_by.includes(node));
  const choices = [...(old ? [] : [["", t("migrate.any")]]), ...pools[0].reached_by.filter(fits).map((node) => [node, node])];
  vmDialog(vm, "PrepareVm", old ? "standby.choose" : "standby.first", {
    details: [isOnLun(pools) && h("p", { class: "also" }, t("lun.standby.say"))],
    formOptions: {
      only: ["target", "failover_only"],
      preset: { target: choices[0]?.[0] ?? "" },
      overrides: { target: nodeField(choices), failover_only: { labelText: t("replicate.failover-only"), description: "" } },
    },
    isReady: () => choices.length > 0,
  });
}

export const endStandby = (vm) => vmDialog(vm, "UnprepareVm", "standby.end", { formOptions: { only: [] } });

/** The fence protects the disks. For the addresses, the user has to know that the old host is off. */
export function promote(vm, pools) {
  const [nodes, { standby }] = [sharedTargets(protectionOf(vm)), protectionOf(vm)];
  const values = { name: vm.name, old: vm.node, node: standby };
  vmDialog(vm, "PromoteVm", "standby.promote", {
    words: values,
    name: vm.name,
    nameLabel: (name) => t("takeover.type", { ...values, name }),
    danger: true,
    details: [
      pools.some((pool) => pool.shared.nfs) && h("p", { class: "also" }, t("standby.promote.lease")),
      isOnLun(pools) && h("p", { class: "also" }, t("lun.promote.say", values)),
      wouldRestart(vm) && h("p", { class: "also note" }, t("takeover.automatic", values)),
      h("div", { class: "pad" }, statusNote("fault", t("standby.promote.off", values), t("standby.promote.twice"))),
    ],
    formOptions: {
      only: ["node"],
      preset: { node: nodes.includes(standby) ? standby : nodes[0] },
      overrides: { node: nodeField(nodes.map((node) => [node, node])) },
    },
  });
}
