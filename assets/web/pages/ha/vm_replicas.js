// The copies of a VM's disks on two nodes, with what can be done about them.
import { h, shape } from "../../components/dom.js";
import { operationProgress, progressBar } from "../../components/progress.js";
import { statusKind, statusText } from "../../components/status.js";
import { time } from "../../components/time.js";
import { writeButton } from "../../components/write_buttons.js";
import { protectionOf, wouldRestart } from "../../failover_state.js";
import { bytes, t } from "../../i18n.js";
import {
  copyOperation,
  dependsOnOther,
  isCopyStale,
  isDetached,
  otherCopy,
  replicaState,
  replicaText,
  sharedTargets,
  syncedPercent,
  takeoverNode,
} from "../../replica_state.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { migrationOf } from "../vm/vm_actions.js";
import { attachCopies, chooseCopy, endReplication, replicate, takeOver } from "./replica_actions.js";

// While copies differ, the other one may have data that is still needed. In the other states, no disk can be copied now.
const NOT_REMOVABLE = ["differing", "host-failed", "preparing", "removing", "unknown"];

/** The bar of what is being copied; nothing if nothing is. */
export function replicaProgress(row) {
  const operation = copyOperation(row);
  if (operation) return operationProgress(operation);
  return replicaState(row) === "syncing" && h("span", { class: "progress" }, progressBar(syncedPercent(row)));
}

/** What the section shows besides the VM. */
export function replicaFingerprint(id) {
  const row = rowsOf("replicas").get(id);
  if (!row) return sharedTargets(protectionOf({ id }));
  return [row, replicaState(row), replicaText(row), row.copies.map(isCopyStale)];
}

/** The state of a copy, such as "up to date"; only the last known one if its node is unreachable. */
function copyText(copy) {
  // DRBD calls both up to date when they were written separately.
  if (copy.connection === "off") return t("discard.differs", { size: bytes(copy.changed_bytes) });
  const state = t(isDetached(copy) ? "copy.detached" : `copy.${copy.disk}`);
  return isCopyStale(copy) ? t("copy.was", { state }) : state;
}

function copyLine(copy) {
  const role = copy.role !== "removing" && t(isDetached(copy) && copy.role === "primary" ? "copy.own" : `copy.${copy.role}`);
  return h(
    "li",
    {},
    h("a", { class: "strong", href: to("nodes", copy.node) }, copy.node),
    h("span", { class: "grow secondary" }, [role, copyText(copy)].filter(Boolean).join(", ")),
    copy.since && h("span", { class: "end" }, time(copy.since)),
  );
}

function actionButtons(vm, row) {
  const button = (text, permission, onclick, style = "") =>
    writeButton(h("button", { type: "button", class: `btn compact ${style}`, onclick }, text), permission);
  const state = row && replicaState(row);
  const target = row && takeoverNode(row);
  const takeoverStyle = wouldRestart(vm) ? "" : "primary";
  const hasOtherNode = rowsOf("nodes").size > 1;
  const isRemovable = row && !NOT_REMOVABLE.includes(state) && !dependsOnOther(row);
  const isReplaceable = isRemovable && otherCopy(row) && rowsOf("nodes").size > 2;
  const canAttach = state === "failed" && row.copies.some(isDetached);
  if (vm.ours === false || migrationOf(vm)) return [];
  const replicateButton = button(t("replicate"), "ha.prepare", () => replicate(vm));
  return [
    target && button(t("takeover", { node: target }), "ha.promote", () => takeOver(vm, row), takeoverStyle),
    state === "differing" && button(t("discard"), "ha.recover", () => chooseCopy(vm, row), "primary"),
    canAttach && button(t("attach-copy"), "ha.recover", () => attachCopies(vm), "primary"),
    (!row || state === "single-copy") && hasOtherNode && replicateButton,
    isReplaceable && button(t("replace-copy"), "ha.prepare", () => replicate(vm, otherCopy(row))),
    isRemovable && button(t("unreplicate"), "ha.prepare", () => endReplication(vm, row)),
  ].filter(Boolean);
}

function stateNote(row) {
  const kind = statusKind(replicaState(row));
  const tint = ["fault", "attn"].includes(kind) ? kind : "";
  return h(
    "div",
    { class: `status-note ${tint}` },
    shape(kind),
    h("div", {}, h("p", {}, h("b", {}, `${statusText(replicaState(row))}.`), ` ${replicaText(row)}`), replicaProgress(row)),
  );
}

/** The section about the copies of a VM's disks; null if there are none and none can be created. */
export function replicaSection(vm) {
  const row = rowsOf("replicas").get(vm.id);
  const buttons = actionButtons(vm, row);
  if (!row && !buttons.length) return null;
  return h(
    "section",
    { class: "section replicas" },
    h("div", { class: "section-head" }, h("h3", {}, t("replica.title"))),
    row
      ? [stateNote(row), h("ul", { class: "lines" }, row.copies.map(copyLine))]
      : h("p", { class: "secondary" }, t("replica.none", { node: vm.node })),
    buttons.length > 0 && h("div", { class: "btns" }, buttons),
  );
}

/** For the summary of a VM on an unreachable node: the way to run it elsewhere, if there is one. */
export function takeoverLink(vm) {
  const row = rowsOf("replicas").get(vm.id);
  const targets = sharedTargets(protectionOf(vm));
  const node = row ? takeoverNode(row) : (targets.find((name) => name === protectionOf(vm).standby) ?? targets[0]);
  if (node && wouldRestart(vm)) return ` ${t("takeover.automatic", { node })}`;
  return node && [" ", h("a", { class: "link", href: to("machines", vm.id, "protection", "copies") }, t("takeover.link", { node }))];
}
