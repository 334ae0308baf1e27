// The backups of a VM, on its page.
import { h } from "../../components/dom.js";
import { detail, line, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { stateMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { bytes, causeText, dateTime, t } from "../../i18n.js";
import { to } from "../../router.js";
import { changeButton } from "../vm/vm_dialog.js";
import { runningWork } from "./running_work.js";
import { backUp, backupButtons, excludedText } from "./vm_backup_actions.js";

const KINDS = ["vm.backup", "vm.restore", "vm.backup-verify"];
const MAX_BACKUPS = 1000;

const backupLine = (backup) =>
  line(
    h("a", { href: to("backups", backup.id) }, dateTime(backup.taken_at)),
    [
      backup.state !== "complete" && stateMark(backup.state),
      backup.protected && tag(t("backup.protected")),
      Boolean(backup.copy_of) && tag(t("backup.copy")),
      backup.other_line && stateMark("attention", t("backup.other-line")),
    ],
    [
      detail(
        time(backup.taken_at),
        backup.destination,
        bytes(backup.size_bytes),
        t(`consistency.${backup.consistency}`),
      ),
      detail(
        backup.policy && t("backup.by-policy", { name: backup.policy }),
        backup.verified_at ? t("backup.verified", { time: dateTime(backup.verified_at) }) : t("backup.unverified"),
      ),
      excludedText(backup) && h("p", {}, excludedText(backup)),
      backup.restore_test &&
        h("p", { class: backup.restore_test === "failed" ? "bad" : "muted" }, t(`backup.test.${backup.restore_test}`)),
      backup.damage && h("p", { class: "bad" }, causeText(backup.damage)),
    ],
    backupButtons(backup),
  );

/** `currentVm()`: the VM as it is now. The newest backup comes first. */
export function backupsSection(id, currentVm) {
  let subjects = [id]; // of a verification, the subject is a backup
  const work = runningWork(
    ({ kind, subject_id: subject }) => KINDS.includes(kind) && subjects.includes(subject.split("/")[0]),
  );
  const list = loadedList({
    path: `/v1/vms/${encodeURIComponent(id)}/backups?limit=${MAX_BACKUPS}`,
    tables: ["vm_backup", "backup_run", "restore_test", "destination"],
    title: t("tab.backups"),
    lines(backups) {
      subjects = [id, ...backups.map((backup) => backup.id)];
      work.draw();
      return backups.filter((backup) => !backup.operation).map(backupLine);
    },
    emptyText: t("backup.none"),
    button: () => changeButton(t("backup-run"), "vmbackup.create", () => backUp(currentVm())),
    note: t("backup.note"),
  });
  return {
    element: h("div", {}, work.element, list.element),
    end() {
      work.end();
      list.end();
    },
  };
}
