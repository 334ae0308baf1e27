// The schedules of a VM.
import { h } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { proposedZone, zoneRequest } from "../../components/forms/schedule_zone.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { toast } from "../../components/toast.js";
import { dateTime, findText, number, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { rowsOf } from "../../store.js";
import { depthChoices } from "../ha/vm_drills.js";
import { cronOf, REPEATS, timesText, weekdayChoices } from "./schedule_times.js";
import { path } from "./vm_actions.js";
import { changeButton, showFailure, vmDialog } from "./vm_dialog.js";

const ACTIONS = ["snapshot", "start", "stop", "reboot"];
const BAD_RESULTS = ["failed", "refused", "missed"];

const rowOf = (name) => document.querySelector(`dialog #f-${name}`)?.closest(".row");

/** Show only the fields that the chosen action and repetition have. */
function showFields({ action, repeat }) {
  const isShown = {
    weekday: repeat === "weekly",
    time: ["daily", "weekly"].includes(repeat),
    cron: repeat === "cron",
    keep: action === "snapshot",
    depth: action === "drill",
  };
  for (const [name, value] of Object.entries(isShown)) rowOf(name)?.toggleAttribute("hidden", !value);
}

/** These fields only serve to write the cron expression. */
const timeFields = () => ({
  repeat: { choices: REPEATS.map((name) => [name, t(`repeat.${name}`)]), description: "" },
  weekday: { choices: weekdayChoices() },
  time: { type: "string", "x-form": { label: "time-of-day" } },
});

async function add(vm) {
  const hasStandby = rowsOf("protections").has(vm.id) && isAllowed("ha.change");
  const actions = hasStandby ? [...ACTIONS, "drill"] : ACTIONS;
  const preset = { action: "snapshot", repeat: "daily", weekday: "0", time: "03:00", cron: "0 3 * * *" };
  preset.schedule_zone = proposedZone();
  await vmDialog(vm, "AddSchedule", "schedule-add", {
    extraFields: timeFields(),
    formOptions: {
      preset,
      only: ["action", "repeat", "weekday", "time", "cron", "schedule_zone", "keep", ...(hasStandby ? ["depth"] : [])],
      overrides: {
        action: { choices: actions.map((action) => [action, t(`scheduled.${action}`)]), description: "" },
        keep: { default: 7, minimum: 1 },
        depth: { choices: depthChoices(vm), default: "check" },
      },
      onChange: showFields,
    },
    adjust: ({ action, keep, depth, schedule_zone: zone, ...times }) => ({
      action,
      cron: cronOf(times),
      ...zoneRequest(zone),
      ...(keep && action === "snapshot" && { keep }),
      ...(depth && action === "drill" && { depth }),
    }),
    isReady: ({ cron }) => Boolean(cron),
    done: (answer) => toast(t("schedule-add.next", { time: dateTime(answer.next_at) })),
  });
  showFields(preset);
  document.querySelector("dialog #f-time")?.setAttribute("type", "time");
}

const remove = (schedule, what) =>
  actionDialog({
    action: "RemoveSchedule",
    fixed: { schedule: schedule.id },
    title: t("schedule-remove.title"),
    text: t(schedule.action === "snapshot" ? "schedule-remove.say.snapshots" : "schedule-remove.say", { what }),
    button: t("schedule-remove.do"),
    danger: true,
    done: () => toast(t("schedule-remove.said")),
  }).catch(showFailure);

function scheduleLine(schedule) {
  const { cron, keep, last_at: lastAt, last_result: result } = schedule;
  const action = t(`scheduled.${schedule.action}`) + (schedule.depth ? `: ${t(`depth.${schedule.depth}`)}` : "");
  const times = timesText(schedule);
  const what = `${action}, ${times || cron}`;
  return h(
    "li",
    {},
    h(
      "div",
      { class: "grow" },
      h("b", { class: "strong" }, action),
      times && ` · ${times} (${schedule.schedule_zone})`,
      " · ",
      h("span", { class: times ? "muted" : "" }, h("span", { class: "mono" }, cron), !times && ` ${schedule.schedule_zone}`),
      keep > 0 && ` · ${t("schedule.keeps", { n: number(keep) })}`,
      h("p", { class: "muted" }, t("schedule.next", { time: dateTime(schedule.next_at) })),
      lastAt &&
        h(
          "p",
          { class: BAD_RESULTS.includes(result) ? "bad" : "muted" },
          t("schedule.last", { time: dateTime(lastAt), result: findText(`run.${result}`) ?? result }),
        ),
    ),
    changeButton(t("delete"), "schedule.change", () => remove(schedule, what), what),
  );
}

/** `currentVm()`: the VM as it is now. */
export const schedulesSection = (id, currentVm) =>
  loadedList({
    path: path({ id }, "schedules"),
    tables: ["schedule", "operation"],
    title: t("tab.schedules"),
    lines: (schedules) => schedules.map(scheduleLine),
    emptyText: t("schedule.none"),
    button: () => changeButton(t("schedule-add"), "schedule.change", () => add(currentVm())),
    note: t("schedule.times"),
  });
