// The destinations of other clusters that this one watches, and how old the copy of each of their VMs is.
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { stateMark } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { dateTime, number, period, t, translateMessage } from "../../i18n.js";
import { to } from "../../router.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { withDestinations } from "./backup_dialog.js";
import { remarksOf, restoreAllButton, siteFields } from "./restore_all.js";

const FIELDS = ["networks", "pools", "left_out", "with_deleted", "other_lines", "scan", "max_age", "restore_test"];
const NEW_SITE = { with_deleted: false, other_lines: "refuse", scan: "1h", max_age: "36h", restore_test: "30d" };
const SHAPES = {
  ready: "ready",
  present: "ready",
  old: "overdue",
  outdated: "overdue",
  blocked: "failed",
  "test-failed": "failed",
  "left-out": "disabled",
  deleted: "disabled",
};
// Problems come first, and the VMs that need nothing last.
const rank = (vm) => ["ready", "present", "left-out", "deleted"].indexOf(vm.state);
const TABLES = ["second_site", "scan_result", "vm_backup", "vm_record", "restore_test_status", "vm", "network", "pool"];

const siteDialog = (action, key, site, options) =>
  keyedDialog(action, key, site, { done: () => toast(t(`${key}.said`)), ...options });

async function create(choices) {
  const fields = await siteFields(FIELDS, NEW_SITE).catch((problem) => void showFailure(problem));
  if (!fields) return;
  const overrides = { destination: named("destination", { choices }), ...fields };
  const formOptions = { preset: { destination: choices[0][0] }, overrides };
  siteDialog("SetSecondSite", "second-site-create", {}, { formOptions });
}

const problemNote = ({ problem, problem_said: said }) =>
  problem && h("p", { class: "bad" }, translateMessage(said) ?? problem);

function siteLine(site) {
  const fixed = { destination: site.destination };
  const show = (overrides) => siteDialog("SetSecondSite", "second-site-change", site, { fixed, formOptions: { overrides } });
  const change = () => siteFields(FIELDS, site).then(show, showFailure);
  const remove = () => siteDialog("RemoveSecondSite", "second-site-delete", site, { fixed, danger: true });
  return line(
    site.destination,
    [],
    [
      detail(
        t("site.count", { n: number(site.vms) }),
        site.scanned_at ? t("site.scanned", { time: dateTime(site.scanned_at) }) : t("site.not-scanned"),
        t("site.max-age", { age: period(site.max_age) }),
        ...site.networks,
        ...site.pools,
      ),
      problemNote(site),
    ],
    [
      (site.vms > 0 || !site.problem) && restoreAllButton(site.vms, site),
      moreMenu(site.destination, [
        ["vm-set", "secondsite.change", change],
        ["delete", "secondsite.change", remove, true],
      ]),
    ],
  );
}

const vmLine = (vm) =>
  line(vm.name, stateMark(SHAPES[vm.state], t(`site.state.${vm.state}`)), [
    detail(
      vm.project,
      vm.destination,
      vm.backup && h("a", { class: "link", href: to("backups", vm.backup) }, t("site.age", { age: period(vm.age) })),
      t(`site.test.${vm.restore_test || "none"}`),
    ),
    problemNote(vm) || (vm.remarks.length > 0 && h("p", { class: "small secondary" }, remarksOf(vm).join("; "))),
  ]);

/** The sections with the watched sites and their VMs. */
export const secondSiteSections = () => [
  loadedList({
    path: "/v1/backup-sites",
    tables: TABLES,
    title: t("site.title"),
    lines: (sites) => sites.map(siteLine),
    emptyText: t("site.none"),
    button: () => changeButton(t("second-site-create"), "secondsite.change", () => withDestinations(create)),
    note: t("site.note"),
  }),
  loadedList({
    path: "/v1/backup-site-vms",
    tables: TABLES,
    title: t("site.vms"),
    lines: (vms) => vms.toSorted((a, b) => rank(a) - rank(b)).map(vmLine),
    emptyText: t("site.vms.none"),
  }),
];
