// A VM whose disks are in shared pools: whether it waits for them, and its standby node.
import { h } from "../../components/dom.js";
import { statusNote } from "../../components/status_note.js";
import { protectionOf } from "../../failover_state.js";
import { causeText, loadTexts, t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { sharedTargets } from "../../replica_state.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { migrationOf } from "../vm/vm_actions.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";

await loadTexts("vm");

const dialogs = lazyModule("pages/ha/standby_actions.js");

/** The shared pools in which these disks are. */
export const sharedPoolsOf = (disks = []) =>
  [...rowsOf("pools").values()].filter((pool) => pool.shared && disks.some((disk) => disk.pool === pool.name));

/** Whether a disk is in one of these pools. */
export const isShared = (disk) => sharedPoolsOf([disk]).length > 0;

/** A note for each shared pool that a VM cannot use. */
export const storageNotes = (vm, details) =>
  sharedPoolsOf(details?.disks).map((pool) => {
    const share = pool.nodes.find(({ node, heard }) => heard && node === vm.node);
    if (!share || !(share.problem || pool.shared.full)) return null;
    const waits = pool.waiting_vms.includes(vm.name) && vm.state !== "stopped";
    const title = t(waits ? "vm-storage.waits" : "vm-storage.unusable", { name: pool.name, node: vm.node });
    const why = h("p", {}, share.problem ? causeText(share.problem) : t("vm-storage.full"));
    return statusNote("fault", title, h("a", { class: "link", href: to("storage", pool.id) }, t("need.open", pool)), why);
  });

function actionButtons(vm, protection, pools) {
  const button = (text, permission, name) =>
    changeButton(t(text), permission, () => dialogs.load().then((module) => module[name](vm, pools), showFailure));
  if (!protection) return [rowsOf("nodes").size > 1 && button("standby.add", "ha.prepare", "chooseStandby")];
  if (sharedTargets(protection).length) return [button("standby.promote", "ha.promote", "promote")];
  return [
    rowsOf("nodes").size > 2 && button("replace-copy", "ha.prepare", "chooseStandby"),
    button("standby.end", "ha.prepare", "endStandby"),
  ];
}

/** The section about the standby node of a VM with these disks; null if none of them is shared. */
export function standbySection(vm, disks) {
  const [pools, protection] = [sharedPoolsOf(disks), protectionOf(vm)];
  if (!pools.length) return null;
  const isMixed = !disks.every(isShared);
  const buttons = isMixed || migrationOf(vm) ? [] : actionButtons(vm, protection, pools).filter(Boolean);
  const state = isMixed ? "mixed" : protection?.standby ? "set" : "none";
  const values = { pools: pools.map(({ name }) => name).join(", "), node: protection?.standby };
  return h(
    "section",
    { class: "section replicas" },
    h("div", { class: "section-head" }, h("h3", {}, t("col.standby"))),
    h("p", { class: "secondary" }, t(`standby.say.${state}`, values)),
    buttons.length > 0 && h("div", { class: "btns" }, buttons),
  );
}
