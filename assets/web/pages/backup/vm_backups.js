// The backups of all VMs, also of deleted ones, and the details of one.
import { fact } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { tag } from "../../components/lists/entry_lines.js";
import { column, resourcePage } from "../../components/lists/resource_page.js";
import { stateMark } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { time } from "../../components/time.js";
import { bytes, causeText, dateTime, loadTexts, number, t } from "../../i18n.js";
import { isAllowed, seesCluster } from "../../permissions.js";
import { to } from "../../router.js";
import { filterList, loadState, rowsOf, watch } from "../../store.js";
import { backupHeader, relatedLists } from "./backup_frame.js";
import { runningOperations, workNote } from "./running_work.js";
import { backupButtons, excludedText } from "./vm_backup_actions.js";

await loadTexts("lists");

const stateOf = (backup) => (backup.state === "running" ? "working" : backup.state);
const deletedTag = (backup) => !backup.vm_exists && [" ", tag(backup.vm_deleted_at ? t("backup.vm-deleted") : t("backup.vm-absent"))];
const partTag = (backup) => excludedText(backup) && [" ", tag(t("backup.partial"))];
const copyTag = (backup) => Boolean(backup.copy_of) && [" ", tag(t("backup.copy"))];
const faultMark = ({ destination_fault: fault }) => Boolean(fault) && [" ", stateMark("failed", t(`destination.fault.${fault}`))];

// `filter` is the same condition for the server.
const views = () => [
  { id: "all", label: t("backups.view.all"), matches: () => true },
  { id: "deleted", label: t("backups.view.deleted"), matches: (row) => !row.vm_exists, filter: "vm_exists=0" },
  { id: "damaged", label: t("state.damaged"), matches: (row) => row.state === "damaged", filter: "state=damaged" },
  { id: "protected", label: t("backups.view.locked"), matches: (row) => row.protected, filter: "protected=1" },
];

/** The option `log` of `listPage`. If there are more backups than the store holds, the server applies the filter. */
function newestMatches(kind) {
  let isLong = false;
  return {
    find(isMatch, search, view) {
      isLong ||= loadState(kind).hasOlder;
      const [word] = search.match(/[a-z0-9-]+/) ?? [];
      if (isLong) filterList(kind, [view.filter, word && `vm_name~${word}`].filter(Boolean).join());
      const rows = [...rowsOf(kind).values()];
      return [rows, isMatch ? rows.filter(isMatch) : rows];
    },
    footer: (rows) => [t(loadState(kind).hasOlder ? "rows.newest" : "rows", { n: number(rows.length) })],
    hasMore: () => isLong,
    isFiltered: () => false,
    problem: () => null,
    unfinishedText: () => null,
    button: () => "",
    clear() {},
    end: () => filterList(kind, ""),
  };
}

function restoreTestFact({ restore_test: result, restore_tested_at: testedAt, restore_test_problem: problem }) {
  const text = h("span", { class: result === "failed" ? "bad" : null }, t(`backup.test.${result}`));
  return fact(t("backup.restore-test"), [text, problem && `: ${causeText(problem)}`], time(testedAt));
}

/** Links to the same backup at other destinations, as far as the list has them. */
function otherPlaces(backup) {
  const originalOf = (row) => row.copy_of || row.id;
  const isOther = (row) => row.id !== backup.id && originalOf(row) === originalOf(backup);
  const link = (row, n) => [n ? ", " : "", h("a", { class: "link", href: to("backups", row.id) }, row.destination)];
  const links = [...rowsOf("backups").values()].filter(isOther).flatMap(link);
  return links.length ? links : "";
}

function backupDetails(backup) {
  const vmLink = h("a", { class: "link", href: to("machines", backup.vm, "backups") }, backup.vm_name);
  const verified = backup.verified_at ? dateTime(backup.verified_at) : t("backup.unverified");
  const isAboutIt = ({ id, subject_id: subject }) => id === backup.operation || subject === backup.id;
  return [
    runningOperations(isAboutIt).map((operation) => workNote(operation)),
    backup.other_line && statusNote("attn", t("backup.other-line"), t("backup.other-line.say", backup)),
    backup.damage && statusNote("fault", t("backup.damaged"), causeText(backup.damage)),
    h(
      "dl",
      { class: "facts" },
      fact(t("col.of"), backup.vm_exists ? vmLink : [backup.vm_name, deletedTag(backup)]),
      fact(t("col.project"), backup.project),
      fact(t("col.at"), dateTime(backup.taken_at), time(backup.taken_at)),
      fact(t("field.destination"), [backup.destination, copyTag(backup), faultMark(backup)]),
      fact(t("backup.other-places"), otherPlaces(backup)),
      fact(t("backup.policy"), backup.policy),
      fact(t("backup.consistency"), backup.consistency && t(`consistency.${backup.consistency}`)),
      fact(t("col.size"), bytes(backup.size_bytes)),
      fact(t("backup.excluded"), excludedText(backup)),
      fact(t("backup.read"), backup.read_bytes ? bytes(backup.read_bytes) : ""),
      fact(t("backup.full-read"), causeText(backup.full_read_reason)),
      fact(t("backup.sent"), backup.sent_bytes ? bytes(backup.sent_bytes) : ""),
      fact(t("backup.verification"), backup.operation ? "" : verified),
      backup.restore_test && restoreTestFact(backup),
      fact(t("col.protection"), backup.protected ? t("backup.protected.say") : ""),
      fact(t("fact.id"), h("span", { class: "mono" }, backup.id)),
    ),
  ];
}

function noBackups() {
  if (!seesCluster()) return emptyState(t("backups.empty"), t("backups.empty.own"));
  const hasDestination = rowsOf("firstDestination").get("cluster")?.items.length > 0;
  const [text, tab] = hasDestination ? ["backups.empty.ready", "policies"] : ["backups.empty.say", "destinations"];
  return emptyState(t("backups.empty"), t(text), isAllowed("destination.change") ? t(`backups.tab.${tab}`) : "", to("backups", tab));
}

/** The page. */
export function vmBackupsPage(rest) {
  return resourcePage({
    name: "backups",
    kind: "backups",
    rest,
    list: {
      header: { element: backupHeader(""), end() {} },
      views: views(),
      related: relatedLists(),
      log: newestMatches,
      sort: "taken_at.down",
      text: (backup) => backup.vm_name,
      empty: noBackups,
      subscribeTo: [(draw) => watch("firstDestination", draw)],
      columns: [
        column("vm_name", "col.of", (row) => [row.vm_name, deletedTag(row), partTag(row)], { head: true, class: "name k-name" }),
        column("state", "col.state", (row) => stateMark(stateOf(row)), { class: "k-state" }),
        column("taken_at", "col.at", (row) => time(row.taken_at), { class: "k-a" }),
        column("destination", "field.destination", (row) => [row.destination, copyTag(row), faultMark(row)], { class: "k-b" }),
        column("project", "col.project", (row) => row.project, { class: "p4" }),
        column("policy", "backup.policy", (row) => row.policy || "–", { class: "p3" }),
        column("size_bytes", "col.size", (row) => bytes(row.size_bytes), { class: "num p2" }),
      ],
    },
    detail: {
      alsoWatch: ["operations"],
      name: (backup) => backup.vm_name,
      state: stateOf,
      subtitle: (backup) => `${dateTime(backup.taken_at)} · ${backup.destination}`,
      actions: backupButtons,
      body: backupDetails,
    },
  });
}
