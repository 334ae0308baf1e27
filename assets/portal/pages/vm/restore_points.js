// The tabs with the snapshots and the backups of a VM.
import { icon } from "../../components/dom.js";
import { formDialog, nameField, textField } from "../../components/form.js";
import { pagedList } from "../../components/paged_list.js";
import { button, card, emptyState, moreMenu, row, rows } from "../../components/parts.js";
import { time } from "../../components/time.js";
import { get, vmPath } from "../../http.js";
import { dateTime, number, t } from "../../i18n.js";
import { change, showProblem } from "../../operations.js";
import { mayChange } from "../../permissions.js";
import { backupRow, hasBusyBackup } from "../backups.js";

const createDialog = (vm) =>
  formDialog({
    title: t("snapshot.create.title", vm),
    fields: [
      nameField({ required: false }, `${t("name.rule")} ${t("snapshot.name.say")}`),
      textField(t("note.optional"), "note", { required: false, maxlength: 200 }),
    ],
    submit: t("create.do"),
    action: (values) => change("POST", `${vmPath(vm.id)}/snapshots`, values, t("snapshot.create.done", vm)),
  });

function snapshotRow(vm, snapshot) {
  const path = `${vmPath(vm.id)}/snapshots/${snapshot.id}`;
  const words = { name: vm.name, snapshot: snapshot.name, time: dateTime(snapshot.created_at) };
  const revert = () =>
    formDialog({
      title: t("snapshot.revert.title", words),
      loses: t("snapshot.revert.loses", words),
      name: vm.name,
      submit: t("snapshot.revert.do"),
      action: () => change("POST", `${path}/revert`, { confirm: true }, t("snapshot.revert.done", words)),
    });
  const remove = () =>
    formDialog({
      title: t("delete.title", snapshot),
      loses: t("snapshot.delete.loses", words),
      name: snapshot.name,
      submit: t("delete.do"),
      action: () => change("DELETE", path, {}, t("delete.done", snapshot)),
    });
  const actions = [
    { text: t("snapshot.revert"), action: revert },
    { text: t("delete"), danger: true, action: remove },
  ];
  const details = [time(snapshot.created_at), snapshot.scheduled && t("automatic"), snapshot.note];
  return row(snapshot.id, snapshot.name, details, mayChange(vm) && !vm.operation && moreMenu(snapshot.name, actions));
}

export const snapshotsTab = (id) => ({
  load: () => get(`${vmPath(id)}/snapshots`),
  draw({ items, limit }, vm) {
    if (!vm.supports_snapshots) return emptyState("images", t("snapshots.unsupported"), t("snapshots.unsupported.say"));
    const used = items.filter((snapshot) => !snapshot.scheduled).length;
    const isFull = used >= limit;
    const create = mayChange(vm) && !vm.operation && !isFull && button([icon("plus"), t("snapshot.create")], () => createDialog(vm), "primary");
    if (!items.length) return emptyState("images", t("snapshots.none"), t(limit ? "snapshots.say" : "snapshots.not-included"), create);
    return card(
      { title: t("snapshots.count", { used, limit }), text: t(!limit ? "snapshots.not-included" : isFull ? "snapshots.full" : "snapshots.say"), buttons: create },
      rows(items.toReversed().map((snapshot) => snapshotRow(vm, snapshot))),
    );
  },
});

const backupsText = (offers, vm) =>
  [t("backups.say"), offers.backups && t("backups.limit", { n: number(vm.included.backups) })].filter(Boolean).join(" ");

export function backupsTab(id) {
  const list = pagedList("/v1/backups");
  return {
    load: () => Promise.all([list.load({ vm: id }), get("/v1/offers")]),
    draw([backups, offers], vm) {
      const backUp = () => change("POST", `${vmPath(vm.id)}/backups`, {}, t("backup.create.done", vm)).catch(showProblem);
      const mayBackUp = offers.backups && vm.included.backups > 0 && mayChange(vm) && !vm.operation && !hasBusyBackup(backups);
      const create = mayBackUp && button([icon("plus"), t("backup.create")], backUp, "primary");
      if (!backups.items.length) return emptyState("backups", t("backups.none"), offers.backups ? backupsText(offers, vm) : t("backups.not-offered"), create);
      const lines = backups.items.map((backup) => backupRow(backup, vm));
      return card({ title: t("tab.backups"), text: backupsText(offers, vm), buttons: create }, rows(lines), list.moreButton(backups));
    },
    isBusy: ([backups]) => hasBusyBackup(backups),
  };
}
