// When the window of a backup policy opens, with the fields of a schedule: daily at a local time, for example.
import { loadTexts, t } from "../../i18n.js";
import { cronOf, REPEATS, timesOf, weekdayChoices } from "../vm/schedule_times.js";

await loadTexts("vm");

export const TIME_FIELDS = ["repeat", "weekday", "time", "cron"];
const NIGHTLY = { repeat: "daily", weekday: "0", time: "01:00", cron: "0 1 * * *" };

/** The values of the fields for a cron expression. "Hourly" stands only for the full hour. */
function valuesOf(cron) {
  const values = { ...NIGHTLY, repeat: "cron", ...timesOf(cron), cron };
  return values.repeat === "hourly" && cron !== cronOf(values) ? { ...values, repeat: "cron" } : values;
}

/**
 * The parts of a form for a policy with this `cron`, or for a new one. `adjust(changes)` replaces the fields by `cron`,
 * which an existing policy gets only if they were changed. `showFields()` is to be called once the dialog is open.
 */
export function windowTimes(cron = "") {
  const initial = cron ? valuesOf(cron) : NIGHTLY;
  let values = initial;
  const field = (name, label, others) => ({ default: initial[name], "x-form": { label, group: "window" }, ...others });
  const extraFields = {
    repeat: field("repeat", "repeat", { choices: REPEATS.map((name) => [name, t(`repeat.${name}`)]) }),
    weekday: field("weekday", "weekday", { choices: weekdayChoices() }),
    time: field("time", "time-of-day", { type: "string" }),
  };
  function showFields() {
    const { repeat } = values;
    const isShown = { weekday: repeat === "weekly", time: ["daily", "weekly"].includes(repeat), cron: repeat === "cron" };
    const input = (name) => document.querySelector(`dialog #f-${name}`);
    for (const [name, value] of Object.entries(isShown)) input(name)?.closest(".row").toggleAttribute("hidden", !value);
    if (input("time")?.type === "text") input("time").type = "time";
  }
  return {
    extraFields,
    fields: { ...extraFields, cron: field("cron", "cron") },
    showFields,
    onChange(all) {
      values = all;
      showFields();
    },
    adjust(changes) {
      const others = Object.fromEntries(Object.entries(changes).filter(([name]) => !TIME_FIELDS.includes(name)));
      return cron && !TIME_FIELDS.some((name) => name in changes) ? others : { ...others, cron: cronOf(values) };
    },
  };
}
