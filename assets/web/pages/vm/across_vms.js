// The snapshots and the schedules of all VMs. A row leads to that section of its VM's page.
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { column, fullWidthList } from "../../components/lists/resource_page.js";
import { time } from "../../components/time.js";
import { bytes, dateTime, findText, number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { relatedLists } from "./vm_list_links.js";
import { vmAddress } from "./vm_navigation.js";

const OLD_SNAPSHOT_MS = 30 * 86_400_000;
const BAD_RESULTS = ["failed", "refused", "missed"];

/** `tab` is the last part of the page's address, and the section of a VM's page that a row opens. */
function acrossVms(tab, list) {
  const title = t(`across.${tab}`);
  const address = (row) => vmAddress(row.vm_id, tab);
  const options = {
    kind: tab,
    title,
    related: relatedLists(tab),
    chips: [{ id: "project", label: t("col.project"), value: (row) => row.project }],
    address,
    open: (row) => go(address(row)),
    ...list,
  };
  return {
    ...fullWidthList("machines", options, (rest) => rest[0] === tab),
    crumbs: () => [
      [t("place.machines"), to("machines")],
      [t(`tab.${tab}`), ""],
    ],
  };
}

const vmColumn = () => column("vm", "col.of", (row) => row.vm, { head: true, class: "name k-name" });
const projectColumn = () => column("project", "col.project", (row) => row.project, { class: "p3" });

function snapshotName({ name, scheduled }) {
  const tag = scheduled && h("span", { class: "tag" }, t("snapshot.scheduled"));
  return h("span", { class: "name-and-tags" }, h("span", { class: "clip" }, name), tag);
}

/** The snapshots of all VMs. */
export const snapshotsPage = () =>
  acrossVms("snapshots", {
    sort: "created_at.down",
    text: (snapshot) => [snapshot.vm, snapshot.name, snapshot.project, snapshot.note].join(" "),
    views: [
      { id: "all", label: t("view.all"), matches: () => true },
      { id: "manual", label: t("across.manual"), matches: (snapshot) => !snapshot.scheduled },
      {
        id: "old",
        label: t("across.old"),
        matches: (snapshot) => Date.now() - Date.parse(snapshot.created_at) > OLD_SNAPSHOT_MS,
      },
    ],
    footer: (rows) => [
      t("rows", { n: number(rows.length) }),
      t("snapshot.reserved", { size: bytes(rows.reduce((sum, snapshot) => sum + snapshot.reserved_bytes, 0)) }),
    ],
    empty: () => emptyState(t("across.snapshots.none"), t("across.snapshots.none.say")),
    columns: [
      vmColumn(),
      column("name", "scheduled.snapshot", snapshotName, { class: "k-a" }),
      column("created_at", "list.col.created", (snapshot) => time(snapshot.created_at), {
        class: "k-state",
        value: (snapshot) => Date.parse(snapshot.created_at),
      }),
      column("reserved_bytes", "across.reserved", (snapshot) => bytes(snapshot.reserved_bytes), {
        class: "num k-b",
        startsDown: true,
      }),
      column("consistency", "col.kind", (snapshot) => t(`consistency.${snapshot.consistency}`), { class: "p2" }),
      projectColumn(),
      column("note", "across.note", ({ note }) => h("span", { title: note || null }, note), { class: "wide p3" }),
    ],
  });

const isSnapshot = (schedule) => schedule.action === "snapshot";
const hasFailed = (schedule) => BAD_RESULTS.includes(schedule.last_result);

/** A daily time in words, and any other as its cron expression. */
function timesText(cron, zone) {
  const [, minute, hour] = /^(\d+) (\d+) \* \* \*$/.exec(cron) ?? [];
  const times = hour ? t("across.daily", { time: `${hour.padStart(2, "0")}:${minute.padStart(2, "0")}` }) : cron;
  return `${times} (${zone})`;
}

const scheduleText = ({ action, cron, keep, schedule_zone: zone }) =>
  action === "snapshot"
    ? `${timesText(cron, zone)} · ${t("schedule.keeps", { n: number(keep) })}`
    : `${t(`scheduled.${action}`)}: ${timesText(cron, zone)}`;

const snapshotsText = (vm) => vm.schedules.filter(isSnapshot).map(scheduleText).join("; ");
const othersText = (vm) => vm.schedules.filter((schedule) => !isSnapshot(schedule)).map(scheduleText).join("; ");
const snapshotsCell = (vm) => snapshotsText(vm) || h("span", { class: "muted" }, t("across.no-snapshot"));
const nextRun = (vm) => vm.schedules.map((schedule) => schedule.next_at).sort()[0];

/** The schedule whose last run is shown: one that has failed, or else the one that ran last. */
const lastRun = (vm) =>
  vm.schedules.find(hasFailed) ??
  vm.schedules.filter((schedule) => schedule.last_at).sort((a, b) => b.last_at.localeCompare(a.last_at))[0];

function lastRunCell(vm) {
  const schedule = lastRun(vm);
  if (!schedule) return "";
  const result = findText(`run.${schedule.last_result}`) ?? schedule.last_result;
  const when = schedule.last_at && [" · ", time(schedule.last_at)];
  return h("span", { class: hasFailed(schedule) ? "bad" : null }, result, when);
}

/** All VMs, each with its schedules. */
export const schedulesPage = () =>
  acrossVms("schedules", {
    sort: "vm",
    wraps: true,
    text: (vm) => [vm.vm, vm.project, snapshotsText(vm), othersText(vm)].join(" "),
    views: [
      { id: "all", label: t("view.all"), matches: () => true },
      { id: "no-snapshot", label: t("across.no-snapshot"), matches: (vm) => !vm.schedules.some(isSnapshot) },
      { id: "failed", label: t("across.failed"), matches: (vm) => vm.schedules.some(hasFailed) },
    ],
    footer: (rows) => [t(rows.length === 1 ? "vms.one" : "vms.n", { n: number(rows.length) })],
    empty: () => emptyState(t("empty.vms"), t("across.schedules.none.say")),
    columns: [
      vmColumn(),
      column("snapshots", "across.snapshot-schedule", snapshotsCell, { class: "k-a", value: snapshotsText }),
      column("others", "across.other-schedules", othersText, { class: "wide prose k-e", value: othersText }),
      column("next", "across.next", (vm) => nextRun(vm) && dateTime(nextRun(vm)), {
        class: "p2",
        value: (vm) => Date.parse(nextRun(vm)) || Number.MAX_SAFE_INTEGER,
      }),
      column("last", "across.last", lastRunCell, {
        class: "k-state",
        value: (vm) => Date.parse(lastRun(vm)?.last_at) || 0,
      }),
      projectColumn(),
    ],
  });
