// The backups of all VMs, also of deleted ones, and what can be done with a backup.
import { h } from "../components/dom.js";
import { formDialog, nameField } from "../components/form.js";
import { pagedList } from "../components/paged_list.js";
import { badge, card, emptyState, linkButton, moreMenu, pageHead, row, rows } from "../components/parts.js";
import { time } from "../components/time.js";
import { currentUser } from "../http.js";
import { bytes, dateTime, t } from "../i18n.js";
import { live } from "../live.js";
import { change } from "../operations.js";
import { mayChange } from "../permissions.js";
import { go, to } from "../router.js";

const wordsOf = (backup) => ({ name: backup.vm_name, time: dateTime(backup.taken_at) });
const excludedText = ({ excluded_disks: numbers = [] }) => numbers.length > 0 && t("backup.excluded", { n: numbers.length });

async function restore(backup, body) {
  const doneText = t("backup.restore.done", { name: body.name ?? backup.vm_name });
  const { vm } = await change("POST", `/v1/backups/${backup.id}/restore`, body, doneText);
  return to("vms", vm);
}

const restoreDialog = (backup) =>
  formDialog({
    title: t("backup.restore.title", wordsOf(backup)),
    text: t("backup.restore.say", wordsOf(backup)),
    loses: t("backup.restore.loses", wordsOf(backup)),
    name: backup.vm_name,
    submit: t("backup.restore.do"),
    action: () => restore(backup, { confirm: true }),
    afterwards: go,
  });

const restoreAsNewDialog = (backup) =>
  formDialog({
    title: t("backup.as-new.title"),
    text: t("backup.as-new.say", wordsOf(backup)),
    fields: nameField({ value: backup.vm_exists ? `${backup.vm_name.slice(0, 54)}-restored` : backup.vm_name }),
    submit: t("backup.restore.do"),
    action: (values) => restore(backup, values),
    afterwards: go,
  });

const deleteDialog = (backup) =>
  formDialog({
    title: t("backup.delete.title"),
    loses: t("backup.delete.loses", wordsOf(backup)),
    name: backup.vm_name,
    submit: t("delete.do"),
    action: () => change("DELETE", `/v1/backups/${backup.id}`, {}, t("backup.delete.done")),
  });

/** The line of a backup. `vm`: the VM on whose page it stands. */
export function backupRow(backup, vm = null) {
  const isComplete = backup.state === "complete";
  const actions = [
    isComplete && backup.vm_exists && { text: t("backup.restore"), action: () => restoreDialog(backup) },
    isComplete && currentUser().self_service && { text: t("backup.as-new"), action: () => restoreAsNewDialog(backup) },
    backup.deletable && { text: t("delete"), danger: true, action: () => deleteDialog(backup) },
  ];
  const name = backup.vm_exists
    ? h("a", { class: "link", href: to("vms", backup.vm, "backups") }, backup.vm_name)
    : t("backup.vm-deleted", wordsOf(backup));
  return row(
    backup.id,
    vm ? dateTime(backup.taken_at) : name,
    [vm ? time(backup.taken_at) : dateTime(backup.taken_at), isComplete && bytes(backup.size_bytes), backup.automatic && t("automatic"), excludedText(backup)],
    !isComplete && badge(backup.state === "running" ? "working" : backup.state),
    mayChange(vm) && moreMenu(`${backup.vm_name}, ${dateTime(backup.taken_at)}`, actions),
  );
}

/** Whether a backup of the list is being made or deleted. */
export const hasBusyBackup = ({ items }) => items.some(({ state }) => state === "running" || state === "deleting");

export function backupsPage() {
  const list = pagedList("/v1/backups");
  const draw = (backups) =>
    backups.items.length
      ? card({ title: t("backups.all"), text: t("backups.say") }, rows(backups.items.map((backup) => backupRow(backup))), list.moreButton(backups))
      : emptyState("backups", t("backups.none"), t("backups.none.say"), linkButton(t("vms.all"), to("vms")));
  return [pageHead(t("place.backups")), live(list.load, draw, hasBusyBackup)];
}
