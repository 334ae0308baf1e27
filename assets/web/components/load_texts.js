// Measured rates and uptimes as text, the same for hosts and VMs.
import { number, t } from "../i18n.js";

/** Bytes per second as "300 KiB/s" or "2.5 MiB/s". */
export function rate(value) {
  if (value < 2 ** 10) return `${number(value)}\u00a0B/s`;
  return value < 2 ** 20 ? `${number(value / 2 ** 10)}\u00a0KiB/s` : `${number(value / 2 ** 20, 1)}\u00a0MiB/s`;
}

/** Seconds as "3 d 2 h", "2 h 5 min" or "5 min". */
export function uptime(seconds) {
  const [d, h, min] = [seconds / 86400, (seconds / 3600) % 24, (seconds / 60) % 60].map(Math.floor);
  return d ? t("unit.d-h", { d: number(d), h }) : h ? t("unit.h-min", { h, min }) : t("unit.min", { n: min });
}
