// Backup policies: the list, and the dialogs that create, change, run and delete one.
import { fact } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { SELECTOR_LISTS, selectionRequest, selectionText, selectorField } from "../../components/forms/vm_selector.js";
import { detail, dotted, line, moreMenu } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { stateMark } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { get, send } from "../../http.js";
import { dateTime, loadTexts, number, period, t } from "../../i18n.js";
import { to } from "../../router.js";
import { proposedZone, zoneRequest } from "../../components/forms/schedule_zone.js";
import { timesText } from "../vm/schedule_times.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { withDestinations } from "./backup_dialog.js";
import { backupPage } from "./backup_frame.js";
import { confirmDeletions } from "./policy_deletions.js";
import { TIME_FIELDS, windowTimes } from "./policy_times.js";

await loadTexts("checklist");

const RULES = ["last", "hourly", "daily", "weekly", "monthly", "yearly"];
const COUNTS = RULES.map((rule) => `keep_${rule}`);
const FIELDS_BY_GROUP = {
  what: ["destination"],
  selection: ["selection"],
  window: [...TIME_FIELDS, "schedule_zone"],
  retention: [...COUNTS, "keep_within", "time_zone", "keep_deleted", "keep_inherited", "keep_utc_days"],
  copies: ["copy_to", "copy_keep"],
  "policy-runs": ["center", "window", "bandwidth_mib_s", "verify", "restore_test", "enabled"],
};
const FOLDED_GROUPS = ["retention", "copies", "policy-runs"];
const NEW_POLICY = {
  all_vms: true,
  center: true,
  window: "6h",
  keep_daily: 7,
  keep_weekly: 4,
};
const EMPTY_POLICY = {
  ...Object.fromEntries(COUNTS.map((name) => [name, 0])),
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
function formOf(policy, choices, times) {
  const overrides = {};
  for (const [group, names] of Object.entries(FIELDS_BY_GROUP))
    for (const name of names) {
      const key = ["destination", "schedule_zone"].includes(name) ? name : `policy-${name}`;
      overrides[name] = times.fields[name] ?? { "x-form": { label: key, hint: key, group }, default: policy[name] };
    }
  overrides.selection = selectorField(policy, { group: "selection", hasAll: true, accepts: (vm) => !vm.adopted });
  overrides.destination.choices = choices;
  overrides.copy_to.choices = [["", t("policy.no-copies")], ...choices];
  // A restore, another destination or an upgrade switches these on, and the form only lets the user switch them off.
  const without = ["keep_inherited", "keep_utc_days"].filter((name) => !policy[name]);
  const only = ["name", ...Object.values(FIELDS_BY_GROUP).flat()];
  const groups = Object.keys(FIELDS_BY_GROUP).filter((group) => !FOLDED_GROUPS.includes(group));
  const consequences = { destination: (_, values) => foldedText(values) };
  return { groups, folded: FOLDED_GROUPS, only, overrides, without, consequences, onChange: times.onChange };
}

/** What the fields under "More options" decide about the backups at the destination. */
const foldedText = (values) =>
  [t("policy.folded", { keeps: retentionText(values) }), values.center && t("policy.folded.center")].filter(Boolean).join(" ");

/** The values to send. A changed selection is sent as a whole. */
function withSelection(policy, { selection, ...changes }) {
  // An emptied number is 0: no limit, or no rule.
  const values = Object.fromEntries(Object.entries(changes).map(([name, value]) => [name, value ?? 0]));
  if ("copy_to" in values && !values.copy_to) {
    for (const name of ["copy_to", "copy_keep"]) delete values[name];
    values.copy = false;
  }
  if (!selection) return values;
  // A policy that is sent lists without `match` takes the VMs that meet any of them.
  const lists = selectionRequest(selection, { plans: policy.plans, match: "any" });
  const hasLists = SELECTOR_LISTS.some((name) => name !== "plans" && selection[name].length);
  delete values.all_vms;
  return { ...values, ...lists, ...(!hasLists && { all_vms: selection.all_vms }) };
}

async function create(policies, choices, { destination = choices[0][0], isGuided = false }) {
  const sent = { ...NEW_POLICY, destination };
  const policy = { ...EMPTY_POLICY, ...sent, schedule_zone: proposedZone(), time_zone: proposedZone() };
  // With a zone for the schedule, the server would count the retention in it, whatever the form shows.
  const zones = (zone) => zoneRequest(zone).schedule_zone && { schedule_zone: zone, time_zone: policy.time_zone };
  // The server would change the policy of that name.
  const isTaken = (name) => policies.some((other) => other.name === name);
  const times = windowTimes();
  const form = formOf(policy, choices, times);
  let runsNow = isGuided;
  const runNow = { ...named("policy-run-now")["x-form"], group: isGuided ? "window" : "policy-runs" };
  await keyedDialog(
    "SetBackupPolicy",
    "policy-create",
    {},
    {
      extraFields: { ...times.extraFields, selection: {}, run_now: { type: "boolean", default: runsNow, "x-form": runNow } },
      formOptions: {
        ...form,
        only: [...form.only, "run_now"],
        preset: { name: ["nightly", "offsite"].find((name) => !isTaken(name)) ?? "" },
        consequences: { ...form.consequences, name: (name) => isTaken(name) && t("policy.name-taken") },
        onChange(values) {
          runsNow = values.run_now;
          form.onChange(values);
        },
      },
      // With a number of last backups, the server would not take the time that the form shows.
      adjust: ({ run_now: _, schedule_zone: zone = policy.schedule_zone, ...changes }) =>
        withSelection(policy, {
          ...sent,
          ...(policy.time_zone !== "UTC" && { time_zone: policy.time_zone }),
          ...zones(zone),
          ...(changes.keep_last && { keep_within: policy.keep_within }),
          ...times.adjust(changes),
        }),
      isReady: ({ name, cron }) => !isTaken(name) && Boolean(cron),
      done({ name }) {
        toast(t("policy-create.said"));
        if (runsNow) send("POST", `/v1/backup-policies/${name}/run`).catch(showFailure);
      },
    },
  );
  times.showFields();
}

/** Open the dialog for a new policy. `options`: the name of its `destination`; if it `isGuided`, it also runs at once. */
export const createPolicy = (options = {}) =>
  withDestinations((choices) =>
    get("/v1/backup-policies?limit=1000").then(({ items }) => create(items, choices, options), showFailure),
  );

async function change(policy, choices) {
  const times = windowTimes(policy.cron);
  await keyedDialog("SetBackupPolicy", "policy-change", policy, {
    fixed: { name: policy.name },
    extraFields: { ...times.extraFields, selection: {} },
    formOptions: formOf(policy, choices, times),
    adjust: (changes) => withSelection(policy, times.adjust(changes)),
    isReady: (values) => Object.keys(values).length > 0 && values.cron !== "",
    beforeSending: confirmDeletions,
  });
  times.showFields();
}

/** Ask whether to open the window of a policy now. */
export const runPolicy = (policy) => keyedDialog("RunBackupPolicy", "policy-run", policy, { fixed: { policy: policy.name } });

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

function policyFacts(policy) {
  const { keep_deleted: keepDeleted, restore_test: restoreTest, copy_to: copyTo } = policy;
  const parts = (key, ...values) => values.some(Boolean) && fact(t(key), dotted(...values));
  return h(
    "dl",
    { class: "facts policy-facts" },
    parts("group.selection", selectionText(policy), policy.center && t("policy.center")),
    parts(
      "group.window",
      [timesText(policy) || h("span", { class: "mono" }, policy.cron), ` (${policy.schedule_zone})`],
      t("policy.window", { window: period(policy.window) }),
    ),
    parts("field.destination", policy.destination, policy.bandwidth_mib_s && `${number(policy.bandwidth_mib_s)} MiB/s`),
    parts(
      "group.retention",
      retentionText(policy),
      keepDeleted === "forever" ? t("policy.deleted.forever") : t("policy.deleted", { time: period(keepDeleted) }),
    ),
    copyTo && parts("group.copies", t("policy.copies", { name: copyTo }), policy.copy_keep !== "same" && copyRetention(policy)),
    parts(
      "policy.checks",
      policy.verify && t("policy.verify"),
      restoreTest !== "off" && t("policy.restore-test", { interval: period(restoreTest) }),
    ),
  );
}

function policyLine(policy) {
  const { name, state } = policy;
  const dialogOptions = { fixed: { policy: name } };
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
      policyFacts(policy),
      policy.keep_inherited && detail(t("policy.inherited")),
      next && detail(next()),
      lastWindow(policy),
    ],
    [
      state === "waiting" && changeButton(t("policy-run"), "backuppolicy.run", () => runPolicy(policy), name),
      moreMenu(name, [
        ["vm-set", "backuppolicy.change", () => withDestinations((choices) => change(policy, choices))],
        ["delete", "backuppolicy.change", remove, true],
      ]),
    ],
  );
}

function policyList() {
  return loadedList({
    path: "/v1/backup-policies?limit=1000",
    tables: ["backup_policy", "vm_backup", "destination", "cluster_restore", "vm"],
    title: t("policy.title"),
    lines: (policies) => policies.map(policyLine),
    emptyText: t("policy.none"),
    button: () => changeButton(t("policy-create"), "backuppolicy.change", () => createPolicy()),
    note: t("policy.note"),
  });
}

/** The page. */
export const policiesPage = () => backupPage("policies", () => [policyList()]);
