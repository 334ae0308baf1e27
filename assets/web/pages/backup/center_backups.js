// Backups of the center: the list, and the dialogs that make, download and delete one.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { stateMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { bytes, t } from "../../i18n.js";
import { stream } from "../../store.js";
import { changeButton } from "../vm/vm_dialog.js";
import { withDestinations } from "./backup_dialog.js";
import { backupPage } from "./backup_frame.js";
import { runningWork } from "./running_work.js";

const placeOf = ({ destination, node }) =>
  destination ? t("policy.to", { name: destination }) : t("center-backup.on", { node });

function run(destinations) {
  const choices = [...destinations, ["", t("center-backup.here", { node: stream.node })]];
  keyedDialog(
    "BackUpCenter",
    "center-backup-run",
    {},
    {
      formOptions: {
        preset: { destination: choices[0][0] },
        overrides: { destination: named("destination", { choices }) },
      },
    },
  );
}

const download = ({ name, destination }) =>
  keyedDialog(
    "DownloadCenterBackup",
    "center-backup-download",
    { name, node: stream.node },
    {
      fixed: { name, destination },
      done: (answer) => toast(t("center-backup-download.said", answer)),
    },
  );

const remove = ({ name, destination, node }) =>
  keyedDialog(
    "RemoveCenterBackup",
    "center-backup-delete",
    { name, place: destination || node },
    {
      fixed: { name, destination, node: destination ? "" : node },
      danger: true,
    },
  );

function archiveLine(archive) {
  const { name, state, destination } = archive;
  const label = `${name}, ${destination || archive.node}`;
  return line(
    name,
    [
      state !== "ready" && stateMark(state === "running" ? "working" : state),
      archive.daily && tag(t("center-backup.daily")),
    ],
    detail(
      time(archive.taken_at),
      placeOf(archive),
      archive.size_bytes && bytes(archive.size_bytes),
      archive.release && `girginosvm ${archive.release}`,
    ),
    [
      destination &&
        state === "ready" &&
        changeButton(t("center-backup-download"), "backup.download", () => download(archive), label),
      state !== "deleting" && changeButton(t("delete"), "backup.delete", () => remove(archive), label),
    ],
  );
}

/** The page. */
export const centerBackupsPage = () =>
  backupPage("center", () => [
    runningWork((operation) => operation.kind === "backup.run"),
    loadedList({
      path: "/v1/backups",
      tables: ["center_backup", "destination"],
      title: t("center-backup.title"),
      lines: (archives) =>
        archives.toSorted((a, b) => Date.parse(b.taken_at) - Date.parse(a.taken_at)).map(archiveLine),
      emptyText: t("center-backup.none"),
      button: () =>
        changeButton(t("center-backup-run"), "backup.create", () => withDestinations(run, { isNeeded: false })),
      note: t("center-backup.note"),
    }),
  ]);
