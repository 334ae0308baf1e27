// Converts between the fields of a schedule's form and its cron expression. Both are in the schedule's time zone.
import { language, t } from "../../i18n.js";

export const REPEATS = ["hourly", "daily", "weekly", "cron"];
const SIMPLE_CRON = /^(\d+) (\*|\d+) \* \* (\*|\d)$/;
const SHORT_FORMS = { "@hourly": "0 * * * *", "@daily": "0 0 * * *", "@weekly": "0 0 * * 0" };

const format = (date, parts) => new Intl.DateTimeFormat(language(), { hourCycle: "h23", ...parts }).format(date);
/** Sunday is 0 or 7. The first of January 2024 was a Monday. */
const weekdayName = (day) => format(new Date(2024, 0, Number(day)), { weekday: "long" });

/** [number, name] from Monday on; Sunday is 0. */
export const weekdayChoices = () => [1, 2, 3, 4, 5, 6, 7].map((day) => [String(day % 7), weekdayName(day)]);

/** The cron expression for the values of the form; empty while they are incomplete. */
export function cronOf({ repeat, cron, weekday, time = "" }) {
  if (repeat === "cron") return cron;
  if (repeat === "hourly") return "0 * * * *";
  const [, hour, minute] = /^(\d\d):(\d\d)/.exec(time) ?? [];
  return hour ? `${Number(minute)} ${Number(hour)} * * ${repeat === "weekly" ? weekday : "*"}` : "";
}

/** The values of the form for a cron expression. Without `repeat` if it is too intricate. */
export function timesOf(cron) {
  const [, minute, hour, weekday] = SIMPLE_CRON.exec(SHORT_FORMS[cron] ?? cron) ?? [];
  if (!hour || hour === "*") return weekday === "*" ? { repeat: "hourly" } : {};
  const time = `${hour.padStart(2, "0")}:${minute.padStart(2, "0")}`;
  return weekday === "*" ? { repeat: "daily", time } : { repeat: "weekly", weekday: String(weekday % 7), time };
}

/** When a schedule runs, in words and in its own time zone; empty if that is too intricate. */
export function timesText({ cron }) {
  const { repeat, weekday = 0, time } = timesOf(cron);
  if (!time) return repeat ? t("repeat.hourly") : "";
  return t(`schedule.${repeat}`, { time, day: weekdayName(weekday) });
}
