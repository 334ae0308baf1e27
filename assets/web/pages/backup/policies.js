// Backup policies: the list, and the dialogs that create, change, run and delete one.
import { h } from "../../components/dom.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { stateMark } from "../../components/status.js";
import { dateTime, number, period, t } from "../../i18n.js";
import { to } from "../../router.js";
import { changeButton } from "../vm/vm_dialog.js";
import { withDestinations } from "./backup_dialog.js";
import { backupPage } from "./backup_frame.js";

const SELECTORS = ["projects", "tags", "vms"];
const RULES = ["last", "hourly", "daily", "weekly", "monthly", "yearly"];
const COUNTS = RULES.map((rule) => `keep_${rule}`);
const FIELDS_BY_GROUP = {
  what: ["destination"],
  selection: ["all_vms", ...SELECTORS, "plans", "center"],
  window: ["cron", "window", "bandwidth_mib_s", "verify", "restore_test", "enabled"],
  retention: [...COUNTS, "keep_within", "time_zone", "keep_deleted", "keep_inherited", "keep_utc_days"],
  copies: ["copy_to", "copy_keep"],
};
const NEW_POLICY = {
  all_vms: true,
  center: true,
  cron: "0 1 * * *",
  window: "6h",
  keep_daily: 7,
  keep_weekly: 4,
};
const EMPTY_POLICY = {
  ...Object.fromEntries(SELECTORS.map((name) => [name, []])),
  ...Object.fromEntries(COUNTS.map((name) => [name, 0])),
  plans: [],
  bandwidth_mib_s: 0,
  keep_within: "24h",
  time_zone: "UTC",
  verify: false,
  keep_deleted: "forever",
  copy_to: "",
  copy_keep: "same",
  restore_test: "30d",
  enabled: true,
};

/** Options of a form that begins with the values of `policy`. It has only those that the user changes. */
function formOf(policy, choices) {
  const overrides = {};
  for (const [group, names] of Object.entries(FIELDS_BY_GROUP))
    for (const name of names) {
      const key = { destination: name, cron: name }[name] ?? `policy-${name}`;
      overrides[name] = { "x-form": { label: key, hint: key, group }, default: policy[name] };
    }
  overrides.destination.choices = choices;
  overrides.copy_to.choices = [["", t("policy.no-copies")], ...choices];
  // A restore or an upgrade switches these on, and the form only lets the user switch them off.
  const without = ["keep_inherited", "keep_utc_days"].filter((name) => !policy[name]).concat("copy");
  return { groups: Object.keys(FIELDS_BY_GROUP), overrides, without };
}

/** The values to send. One selector replaces the whole selection, so the unchanged ones go with it. */
function withSelection(policy, changes) {
  // An emptied number is 0: no limit, or no rule.
  const values = Object.fromEntries(Object.entries(changes).map(([name, value]) => [name, value ?? 0]));
  if ("copy_to" in values && !values.copy_to) {
    for (const name of ["copy_to", "copy_keep"]) delete values[name];
    values.copy = false;
  }
  if (!["all_vms", ...SELECTORS].some((name) => name in values)) return values;
  const next = { ...policy, ...values };
  const used = next.all_vms ? [] : SELECTORS.filter((name) => next[name].length);
  for (const name of ["all_vms", ...SELECTORS]) delete values[name];
  const selection = used.length
    ? Object.fromEntries(used.map((name) => [name, next[name]]))
    : { all_vms: next.all_vms };
  return { ...values, ...selection };
}

function create(policies, choices) {
  const sent = { ...NEW_POLICY, destination: choices[0][0] };
  const policy = { ...EMPTY_POLICY, ...sent };
  // The server would change the policy of that name.
  const isTaken = (name) => policies.some((other) => other.name === name);
  keyedDialog(
    "SetBackupPolicy",
    "policy-create",
    {},
    {
      formOptions: {
        ...formOf(policy, choices),
        consequences: { name: (name) => isTaken(name) && t("policy.name-taken") },
      },
      // With a number of last backups, the server would not take the time that the form shows.
      adjust: (changes) =>
        withSelection(policy, { ...sent, ...(changes.keep_last && { keep_within: policy.keep_within }), ...changes }),
      isReady: ({ name }) => !isTaken(name),
    },
  );
}

const change = (policy, choices) =>
  keyedDialog("SetBackupPolicy", "policy-change", policy, {
    fixed: { name: policy.name },
    formOptions: formOf(policy, choices),
    adjust: (changes) => withSelection(policy, changes),
    isReady: (values) => Object.keys(values).length > 0,
  });

function selectionText(policy) {
  const lists = [...SELECTORS, "plans"].filter((name) => policy[name]?.length);
  return [
    policy.all_vms && t("policy.all-vms"),
    ...lists.map((name) => `${t(`field.policy-${name}`)}: ${policy[name].join(", ")}`),
    policy.center && t("policy.center"),
    t("policy.selected", { n: number(policy.selected_vms) }),
  ];
}

function retentionText(policy) {
  const rules = RULES.filter((rule) => policy[`keep_${rule}`]);
  const counts = rules.map((rule) => t(`policy.keeps.${rule}`, { n: number(policy[`keep_${rule}`]) }));
  if (policy.keep_within !== "off") counts.push(t("policy.keeps.within", { time: period(policy.keep_within) }));
  const zone = policy.time_zone === "UTC" ? "" : ` (${policy.time_zone})`;
  return t("policy.keeps", { rules: counts.join(", ") }) + zone;
}

function copyRetention(policy) {
  const counts = policy.copy_keep.split(",").map((pair) => pair.split("="));
  const rules = counts.map(([rule, count]) => t(`policy.keeps.${rule}`, { n: number(Number(count)) }));
  return t("policy.keeps", { rules: rules.join(", ") });
}

function lastWindow({ last_at: lastAt, last_result: result }) {
  if (!result) return "";
  const text = t("schedule.last", { time: dateTime(lastAt), result: t(`run.${result}`) });
  if (result === "done") return detail(text);
  const link = h("a", { class: "link", href: to("backups", "status") }, t("backups.tab.status"));
  return h("p", { class: "bad" }, text, " · ", link);
}

function policyLine(policy) {
  const { name, state } = policy;
  const dialogOptions = { fixed: { policy: name } };
  const run = () => keyedDialog("RunBackupPolicy", "policy-run", policy, dialogOptions);
  const remove = () => keyedDialog("RemoveBackupPolicy", "policy-delete", policy, { ...dialogOptions, danger: true });
  const next = {
    waiting: () => t("schedule.next", { time: dateTime(policy.next_at) }),
    running: () => t("policy.running", { time: dateTime(policy.ends_at), n: number(policy.remaining_vms) }),
    paused: () => t("policy.paused"),
  }[state];
  return line(
    name,
    stateMark({ waiting: "active", running: "working" }[state] ?? state),
    [
      detail(...selectionText(policy)),
      detail(
        t("policy.to", { name: policy.destination }),
        [h("span", { class: "mono" }, policy.cron), " UTC"],
        t("policy.window", { window: period(policy.window) }),
        policy.bandwidth_mib_s && `${number(policy.bandwidth_mib_s)} MiB/s`,
        retentionText(policy),
        policy.keep_deleted === "forever"
          ? t("policy.deleted.forever")
          : t("policy.deleted", { time: period(policy.keep_deleted) }),
        policy.verify && t("policy.verify"),
        policy.restore_test !== "off" && t("policy.restore-test", { interval: period(policy.restore_test) }),
      ),
      policy.copy_to &&
        detail(t("policy.copies", { name: policy.copy_to }), policy.copy_keep !== "same" && copyRetention(policy)),
      policy.keep_inherited && detail(t("policy.inherited")),
      next && detail(next()),
      lastWindow(policy),
    ],
    [
      state === "waiting" && changeButton(t("policy-run"), "backuppolicy.run", run, name),
      moreMenu(name, [
        ["vm-set", "backuppolicy.change", () => withDestinations((choices) => change(policy, choices))],
        ["delete", "backuppolicy.change", remove, true],
      ]),
    ],
  );
}

function policyList() {
  let policies = [];
  const open = () => withDestinations((choices) => create(policies, choices));
  return loadedList({
    path: "/v1/backup-policies?limit=1000",
    tables: ["backup_policy", "vm_backup", "destination", "cluster_restore", "vm"],
    title: t("policy.title"),
    lines(items) {
      policies = items;
      return items.map(policyLine);
    },
    emptyText: t("policy.none"),
    button: () => changeButton(t("policy-create"), "backuppolicy.change", open),
    note: t("policy.note"),
  });
}

/** The page. */
export const policiesPage = () => backupPage("policies", () => [policyList()]);
