// The VMs that have no recent backup, and why.
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { column, fullWidthList, nameColumn } from "../../components/lists/resource_page.js";
import { translatedElement } from "../../components/server_messages.js";
import { stateMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { number, t, translateMessage } from "../../i18n.js";
import { go, to } from "../../router.js";
import { backupCrumbs, backupHeader } from "./backup_frame.js";

// The most urgent state comes first.
const STATES = ["overdue", "unreachable", "no-policy", "own-disk", "waiting", "unsupported"];

const address = (vm) => to("machines", vm.id, "backups");
const stateText = (state) => t(`backups.status.${state}`);

function problemCell(vm) {
  const [said, text] = vm.problem ? [vm.problem_said, vm.problem] : [vm.destination_problem_said, vm.destination_problem];
  return h("span", { title: translateMessage(said) ?? text }, translatedElement(said, text));
}

const columns = () => [
  nameColumn(),
  column("state", "col.state", (vm) => stateMark(vm.state, stateText(vm.state)), {
    class: "k-state",
    value: (vm) => STATES.indexOf(vm.state),
  }),
  column("last_backup_at", "backup.last", (vm) => (vm.last_backup_at ? time(vm.last_backup_at) : t("backup.never")), {
    class: "k-b labelled",
  }),
  column("policies", "backups.tab.policies", (vm) => vm.policies.join(", ") || "–", { class: "p2" }),
  column("project", "col.project", (vm) => vm.project, { class: "p4" }),
  column("node", "col.node", (vm) => vm.node, { class: "p3" }),
  column("problem", "backup.last-failure", problemCell, { class: "wide k-a" }),
];

/** The page. */
export function backupStatusPage() {
  const list = {
    kind: "backupStatus",
    header: { element: backupHeader("status"), end() {} },
    views: [
      { id: "all", label: t("backups.view.all"), matches: () => true },
      ...["overdue", "no-policy"].map((id) => ({ id, label: stateText(id), matches: (vm) => vm.state === id })),
    ],
    columns: columns(),
    sort: "state",
    text: (vm) => [vm.name, vm.project, vm.node, ...vm.policies].join(" "),
    address,
    open: (vm) => go(address(vm)),
    empty: () => emptyState(t("backups.status.empty"), t("backups.status.empty.say")),
    footer: (rows) => [t("rows", { n: number(rows.length) })],
  };
  return { ...fullWidthList("backups", list, ([tab]) => tab === "status"), crumbs: () => backupCrumbs("status") };
}
