// Converts between the times of a schedule in the user's time zone and its cron expression, which is always in UTC.
import { language, t } from "../../i18n.js";

export const REPEATS = ["hourly", "daily", "weekly", "cron"];
const DAY_MS = 86_400_000;
const SIMPLE_CRON = /^\d+ (\*|\d+) \* \* (\*|\d)$/;
const SHORT_FORMS = { "@hourly": "0 * * * *", "@daily": "0 0 * * *", "@weekly": "0 0 * * 0" };

const format = (date, parts) => new Intl.DateTimeFormat(language(), { hourCycle: "h23", ...parts }).format(date);
const clock = (date, timeZone) => format(date, { hour: "2-digit", minute: "2-digit", timeZone });
const weekdayName = (date) => format(date, { weekday: "long" });

/** [number, name] from Monday on; Sunday is 0. The first of January 2024 was a Monday. */
export const weekdayChoices = () =>
  [1, 2, 3, 4, 5, 6, 7].map((day) => [String(day % 7), weekdayName(new Date(2024, 0, day))]);

/** The next moment at this local time and, for a weekly schedule, on this weekday. */
function nextRun({ repeat, weekday, time }) {
  const [hour, minute] = time.split(":").map(Number);
  const now = new Date();
  const days = Array.from(
    { length: 8 },
    (_, n) => new Date(now.getFullYear(), now.getMonth(), now.getDate() + n, hour, minute),
  );
  return days.find((day) => day > now && (repeat !== "weekly" || day.getDay() === Number(weekday)));
}

const hasTime = ({ time = "" }) => /^\d\d:\d\d/.test(time);

/** The cron expression for the values of the form; empty while they are incomplete. */
export function cronOf(values) {
  if (values.repeat === "cron") return values.cron;
  // Some time zones differ from UTC by half an hour.
  if (values.repeat === "hourly") return `${nextRun({ time: "00:00" }).getUTCMinutes()} * * * *`;
  if (!hasTime(values)) return "";
  const run = nextRun(values);
  return `${run.getUTCMinutes()} ${run.getUTCHours()} * * ${values.repeat === "weekly" ? run.getUTCDay() : "*"}`;
}

/** Names the time zone and, if it has daylight saving time, the other local time at which the schedule will run. */
export function timeZoneNote(values) {
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  if (!hasTime(values)) return t("schedule.zone", { zone });
  const run = nextRun(values);
  const inOneYear = Array.from({ length: 52 }, (_, week) => new Date(run.getTime() + week * 7 * DAY_MS));
  const shifted = inOneYear.find((later) => later.getTimezoneOffset() !== run.getTimezoneOffset());
  return shifted
    ? t("schedule.zone.shifts", { zone, utc: clock(run, "UTC"), other: clock(shifted) })
    : t("schedule.zone", { zone });
}

/** When a schedule runs, in words and in the local time of its next run; empty if that is too intricate. */
export function timesText({ cron, next_at: nextAt }) {
  const [, hour, weekday] = SIMPLE_CRON.exec(SHORT_FORMS[cron] ?? cron) ?? [];
  if (!hour || !nextAt || (hour === "*" && weekday !== "*")) return "";
  if (hour === "*") return t("repeat.hourly");
  const run = new Date(nextAt);
  return t(weekday === "*" ? "schedule.daily" : "schedule.weekly", { time: clock(run), day: weekdayName(run) });
}
