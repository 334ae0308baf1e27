// What the customer uses of its quota, and whether a plan still fits into it.
import { bar, h } from "../components/dom.js";
import { card, pageHead, sizeText } from "../components/parts.js";
import { get } from "../http.js";
import { bytes, findText, number, t } from "../i18n.js";
import { live } from "../live.js";

const NEARLY_FULL = 0.9;
const NO_VM = { vcpu: 0, memory_mb: 0, disk_gb: 0 };

const resourceName = (resource) => findText(`resource.${resource}`) ?? resource;
const amount = (resource, value) => (["memory", "disk"].includes(resource) ? bytes(value) : number(value));
const leftOf = ({ used, limit }) => Math.max(0, limit - used);

/** A bar for `used` of `limit`, which changes its colour when little is left. */
export function usageBar(used, limit, label) {
  const share = limit ? used / limit : 1;
  return bar(share, share >= NEARLY_FULL ? "near" : "used", label);
}

function quotaMeter(item) {
  const { resource, used, limit } = item;
  const values = { used: amount(resource, used), limit: amount(resource, limit), left: amount(resource, leftOf(item)) };
  const unlimited = t(item.for_each_vm ? "quota.by-plan" : "quota.no-limit");
  const text = limit === null ? values.used : t("used-of", values);
  return h(
    "li",
    {},
    h("p", {}, h("span", {}, resourceName(resource)), h("b", {}, text)),
    limit !== null && usageBar(used, limit, text),
    h("p", { class: "details" }, limit === null ? unlimited : t(leftOf(item) ? "quota.left" : "quota.full", values)),
    limit !== null && item.for_each_vm && h("p", { class: "details" }, t("quota.by-plan")),
  );
}

/** What is left of the resources that a plan needs, in one sentence; empty without limits. */
export function quotaLeftText(quota) {
  const limited = quota.items.filter(({ resource, limit }) => limit !== null && resource in needsOf(NO_VM));
  const parts = limited.map((item) => `${resourceName(item.resource)}: ${amount(item.resource, leftOf(item))}`);
  return parts.length ? t("quota.left.all", { list: parts.join(" · ") }) : "";
}

/** What a plan adds to the use. A resize of `vm` leaves its disk as it is. */
const needsOf = (plan, vm = null) => ({
  vms: vm ? 0 : 1,
  vcpu: plan.vcpu - (vm ?? NO_VM).vcpu,
  memory: (plan.memory_mb - (vm ?? NO_VM).memory_mb) * 2 ** 20,
  disk: vm ? 0 : plan.disk_gb * 2 ** 30,
});

const includedTexts = ({ addresses, traffic_bytes: traffic, snapshots, backups, scheduled_backups: isScheduled }) => [
  traffic === null ? t("plan.traffic.unlimited") : t("plan.traffic", { size: bytes(traffic) }),
  addresses > 1 && t("plan.addresses", { n: number(addresses) }),
  t("plan.restore-points", { snapshots: number(snapshots), backups: number(backups) }),
  isScheduled && t("plan.scheduled"),
];

/** A plan as an option of `choices`, for a new VM or for `vm`. One beyond the quota says so. */
export function planOption(plan, quota, vm = null) {
  const needs = needsOf(plan, vm);
  const lacking = quota.items.filter((item) => item.limit !== null && needs[item.resource] > leftOf(item));
  const list = lacking.map((item) => resourceName(item.resource)).join(", ");
  return {
    value: plan.name,
    title: plan.name,
    text: [sizeText(plan), plan.dedicated && t("plan.dedicated"), ...plan.devices, ...includedTexts(plan.included)].filter(Boolean).join(" · "),
    obstacle: list && t("quota.exceeds", { list }),
  };
}

export function quotaPage() {
  const draw = (quota) =>
    card({ title: t("quota.title"), text: t("quota.say") }, h("ul", { class: "meters" }, quota.items.map(quotaMeter)));
  return [pageHead(t("place.quota")), live(() => get("/v1/quota"), draw)];
}
