// The size and the limits of a plan or a VM in words.
import { mebibytes, number, t } from "../../i18n.js";

export const LIMITS = ["disk_iops", "disk_mib_s", "network_mbit_s"];

/** The vCPUs and the memory of a plan or a VM. */
export const sizeText = (row) => `${number(row.vcpu)} vCPU, ${mebibytes(row.memory_mb)}`;

/** The limits that are set, as one text. */
export const limitsText = (limits = {}) =>
  LIMITS.filter((name) => limits[name])
    .map((name) => t(`limit.${name}`, { n: number(limits[name]) }))
    .join(", ");

/** What a chosen plan means besides its size, for the note beside the field. */
export const planNote = (plan) =>
  [t(plan.dedicated ? "vm-plan.dedicated.say" : "vm-plan.shared.say"), limitsText(plan)]
    .filter(Boolean)
    .join(` ${t("group.limits")}: `);
