// The columns of the list of VMs, and the properties by which it can be filtered.
import { h, hidden, shape } from "../../components/dom.js";
import { rate, uptime } from "../../components/load_texts.js";
import { stateMark, statusText, vmMark } from "../../components/status.js";
import { time } from "../../components/time.js";
import { memoryCell, presentMemory, presentVcpu, vcpuCell } from "../../components/vm_size.js";
import { protectionOf, protectionRank, protectionState } from "../../failover_state.js";
import { bytes, number, percent, t } from "../../i18n.js";
import { backupStatusOf } from "./vm_list_backups.js";
import { loadOf } from "./vm_list_load.js";

const NONE = "–";
const MAX_TAGS = 2;
const HIGH_CPU_PERCENT = 90;
const NO_HA = "none";

/** Whether high availability protects a VM, in one word. */
export const haState = (vm) => (protectionOf(vm) ? protectionState(vm) : NO_HA);

// A row that was reloaded by itself is the answer for a single VM.
const networksOf = (vm) => vm.networks ?? vm.nics?.map((nic) => nic.network) ?? [];

function nameCell(vm) {
  const tag = vm.ours === false ? statusText("foreign") : vm.restart_needed && t("view.restart");
  const style = vm.restart_needed ? "tag restart" : "tag";
  return tag
    ? h("span", { class: "name-and-tags" }, h("span", { class: "clip" }, vm.name), h("span", { class: style }, tag))
    : vm.name;
}

function tagsCell({ tags = [] }) {
  const rest = tags.length - MAX_TAGS;
  return h(
    "span",
    { class: "tag-list", title: tags.join(", ") || null },
    tags.slice(0, MAX_TAGS).map((tag) => h("span", { class: "tag" }, h("span", { class: "clip" }, tag))),
    rest > 0 && h("span", { class: "muted" }, `+${number(rest)}`),
  );
}

/** A figure with a small bar. The bar is a background, because an SVG in each row makes scrolling slow. */
function gauge(text, share, isHigh = false) {
  const element = h("span", { class: isHigh ? "gauge high" : "gauge" }, text);
  element.style.setProperty("--share", `${Math.round(Math.min(1, share) * 100)}%`);
  return element;
}

/** A column of a measured figure. A VM without one is sorted below zero. */
function loadColumn(key, figureOf, cellOf, { class: extraClass = "", label = t(`list.col.${key}`), ...options }) {
  function figure(vm) {
    const load = loadOf(vm);
    return (load && figureOf(load)) ?? -1;
  }
  return {
    key,
    label,
    class: `figure c-${key} ${extraClass}`,
    isLive: true,
    startsDown: true,
    value: figure,
    cell: (vm) => (figure(vm) < 0 ? NONE : cellOf(figure(vm), vm)),
    ...options,
  };
}

const textColumn = (key, label, options) => ({
  key,
  label: t(label),
  value: (vm) => vm[key],
  cell: (vm) => vm[key] && h("span", { class: "clip bounded", title: vm[key] }, vm[key]),
  ...options,
});

/** The time, with a warning if the backups do not protect as they should. */
function backupCell(vm) {
  const { state, last_backup_at: at } = backupStatusOf(vm) ?? {};
  if (!state) return NONE;
  const text = at ? time(at) : t("backup.never");
  if (!["overdue", "unreachable", "own-disk"].includes(state)) return text;
  const warning = t(`backups.status.${state}`);
  return h("span", { class: "state", title: warning }, shape("attn"), text, hidden(warning));
}

const shareCell = (value) => percent(value / 100);
const cpuCell = (value) => gauge(percent(value / 100), value / 100, value >= HIGH_CPU_PERCENT);
const usedMemoryCell = (value, vm) => gauge(bytes(value), value / (presentMemory(vm) * 2 ** 20));

/** All columns, in their order. In a table that is too wide, those of class p6 give way first, then p5 and so on. */
export const vmColumns = () => [
  { key: "state", label: t("col.state"), class: "k-state", value: (vm) => statusText(vm.state), cell: vmMark },
  { key: "name", label: t("col.name"), class: "name k-name", head: true, value: (vm) => vm.name, cell: nameCell },
  {
    key: "address",
    label: t("col.address"),
    class: "k-a",
    value: (vm) => vm.addresses?.[0],
    cell: (vm) => vm.addresses?.[0] ?? "",
  },
  { key: "node", label: t("col.node"), class: "k-b", value: (vm) => vm.node, cell: (vm) => vm.node },
  loadColumn("cpu", (load) => load.cpu_percent, cpuCell, { class: "p1 k-c labelled" }),
  loadColumn("used", (load) => load.memory_bytes, usedMemoryCell, { class: "p2 k-d labelled", label: t("col.in-use") }),
  loadColumn("io", (load) => load.read_bytes_s + load.written_bytes_s, rate, { isOptional: true }),
  loadColumn("traffic", (load) => load.received_bytes_s + load.sent_bytes_s, rate, { isOptional: true }),
  loadColumn("wait", (load) => load.io_wait_percent, shareCell, { isOptional: true, label: t("series.io_wait_percent") }),
  loadColumn("steal", (load) => load.steal_percent, shareCell, { isOptional: true, label: t("series.steal_percent") }),
  loadColumn("uptime", (load) => load.uptime_s, uptime, { class: "p2" }),
  { key: "vcpu", label: t("col.vcpu"), class: "num p3", value: presentVcpu, cell: (vm) => vcpuCell(vm) },
  { key: "memory", label: t("col.memory"), class: "num p3", value: presentMemory, cell: memoryCell },
  {
    key: "disk",
    label: t("col.disk"),
    class: "num",
    isOptional: true,
    value: (vm) => vm.disk_gb,
    cell: (vm) => (vm.disk_gb ? `${number(vm.disk_gb)} GiB` : NONE),
  },
  { key: "tags", label: t("field.tags"), class: "p4", value: (vm) => vm.tags?.join(" "), cell: tagsCell },
  textColumn("project", "col.project", { class: "p6" }),
  {
    key: "ha",
    label: t("list.col.ha"),
    class: "p5",
    value: (vm) => (protectionOf(vm) ? protectionRank(vm) : Number.MAX_SAFE_INTEGER),
    cell: (vm) => (protectionOf(vm) ? stateMark(protectionState(vm)) : NONE),
  },
  {
    key: "backup",
    label: t("backup.last"),
    isOptional: true,
    isLive: true,
    value: (vm) => Date.parse(backupStatusOf(vm)?.last_backup_at) || 0,
    cell: backupCell,
  },
  textColumn("plan", "field.plan", { isOptional: true }),
  textColumn("image", "col.image", { isOptional: true }),
  textColumn("network", "tab.network", { isOptional: true }),
  textColumn("external_id", "fact.external", { isOptional: true }),
  {
    key: "created",
    label: t("list.col.created"),
    isOptional: true,
    value: (vm) => Date.parse(vm.created_at) || 0,
    cell: (vm) => vm.created_at && time(vm.created_at),
  },
];

/** The `chips` of the list. Their ids are the parameters of the address. */
export const vmChips = () => [
  { id: "state", label: t("col.state"), value: (vm) => vm.state, valueText: statusText },
  { id: "node", label: t("col.node"), value: (vm) => vm.node },
  { id: "project", label: t("col.project"), value: (vm) => vm.project },
  { id: "tag", label: t("list.tag"), value: (vm) => vm.tags, ignoresCase: true },
  { id: "plan", label: t("field.plan"), value: (vm) => vm.plan, isRare: true },
  { id: "network", label: t("tab.network"), value: networksOf, isRare: true },
  {
    id: "ha",
    label: t("list.col.ha"),
    value: haState,
    valueText: (state) => (state === NO_HA ? t("list.ha.none") : statusText(state)),
    isRare: true,
  },
  { id: "external_id", label: t("fact.external"), value: (vm) => vm.external_id, isRare: true },
];
