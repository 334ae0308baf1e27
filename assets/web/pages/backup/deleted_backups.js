// Deleted backups: the rules for deletions, the list, and the dialogs that change those and bring one back.
import { section } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { liveAnswer } from "../../components/live_answer.js";
import { stateMark } from "../../components/status.js";
import { dateTime, number, period, t } from "../../i18n.js";
import { to } from "../../router.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { backupPage } from "./backup_frame.js";

const MAX_SHOWN = 200;

const change = (rules) =>
  keyedDialog(
    "SetDeletionRules",
    "deletion-rules",
    {},
    {
      formOptions: {
        overrides: {
          keep: named("deletion-keep", { default: rules.next_keep || rules.keep }),
          admin_only: named("deletion-admin-only", { default: rules.admin_only }),
        },
      },
      isReady: (values) => Object.keys(values).length > 0,
    },
  );

function rulesLine(rules) {
  const { keep, next_keep: next, next_keep_at: nextAt } = rules;
  const notice = () =>
    t(next === "off" ? "deletion-rules.ends" : "deletion-rules.next", { keep: period(next), time: dateTime(nextAt) });
  return line(
    keep === "off" ? t("deletion-rules.final") : t("deletion-rules.kept", { keep: period(keep) }),
    [],
    [
      next && h("p", { class: "backup-warning" }, stateMark("attention", notice())),
      detail(t(rules.admin_only ? "deletion-rules.admins" : "deletion-rules.operators")),
    ],
    changeButton(t("vm-set"), "backupdeletion.change", () => change(rules)),
  );
}

/** The section with the rules for deletions. */
export function deletionRules() {
  const element = h("div", { class: "loaded-list" });
  const show = (rules) => element.replaceChildren(section(t("deletion-rules"), [rulesLine(rules)]));
  return { element, end: liveAnswer("/v1/backup-deletion", ["deletion_rules"], show, showFailure).end };
}

function deletedLine(backup) {
  const { id, name, destination, taken_at: takenAt, purge_at: purgeAt } = backup;
  const label = backup.kind === "vm" ? `${name}, ${dateTime(takenAt)}` : name;
  const undelete = () => keyedDialog("UndeleteBackup", "undelete", { label, destination }, { fixed: { backup: id } });
  return line(
    label,
    backup.kind === "center" && tag(t("backups.tab.center")),
    [
      detail(
        destination,
        backup.project,
        t("deleted.by", { time: dateTime(backup.deleted_at), name: backup.deleted_by }),
      ),
      detail(purgeAt ? t("deleted.until", { time: dateTime(purgeAt) }) : t("deleted.left")),
    ],
    changeButton(t("undelete"), "vmbackup.undelete", undelete, label),
  );
}

/** The page. */
export const deletedBackupsPage = () =>
  backupPage("deleted", () => [
    loadedList({
      path: `/v1/deleted-backups?limit=${MAX_SHOWN}`,
      tables: ["deleted_backup", "destination"],
      title: t("deleted.title"),
      lines: (backups, hasMore) => [
        ...backups.map(deletedLine),
        ...(hasMore ? [line(t("deleted.more", { n: number(MAX_SHOWN) }), [], [], [])] : []),
      ],
      emptyText: t("deleted.none"),
      button: () => h("a", { class: "btn compact", href: to("backups", "settings") }, t("deletion-rules")),
    }),
  ]);
