// The quota of a customer or project: a bar for each limit, and the dialog that changes them.
import { capacity, capacityBar, memoryLimit } from "../../components/capacity.js";
import { fact, replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { liveAnswer } from "../../components/live_answer.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get, send } from "../../http.js";
import { bytes, loadTexts, number, t } from "../../i18n.js";
import { rowsOf } from "../../store.js";

await loadTexts("usage");

const GIB = 2 ** 30;
const DEFAULT_PATH = "/v1/portal/default-quota";
// For a customer with self-service, where the default quota has no limit. Sizes are in GiB.
const PROPOSAL = { vms: 10, vcpu: 20, memory: 64, disk: 1024, addresses: 10 };
// In place of a limit that is more than the cluster has, this share of the cluster is proposed.
const PROPOSED_SHARE = 0.25;
const fieldOf = (resource) => ({ memory: "memory_mb", disk: "disk_gb" })[resource] ?? resource;
const amount = (line, value) => (line.unit === "bytes" ? bytes(value) : number(value));
const nameOf = (line) => t(`field.quota-${line.resource}`);
const hasLimit = (line) => line.limit !== null;

const usedText = (line) => (line.used ? t("quota.used", { name: nameOf(line), amount: amount(line, line.used) }) : nameOf(line));

function limitBar(line) {
  const excess = line.used - line.limit;
  const note =
    excess > 0
      ? t("quota.over", { amount: amount(line, excess) })
      : t("quota.free", { amount: amount(line, line.free) });
  const bar = capacityBar(line.used, line.limit || line.used, 1, nameOf(line));
  return capacity(nameOf(line), amount(line, line.used), amount(line, line.limit), bar, note);
}

const byField = (lines, valueOf) => Object.fromEntries(lines.map((line) => [fieldOf(line.resource), valueOf(line)]));
const typedLimit = (line) => line.limit / (line.unit === "bytes" ? GIB : 1);

/** The request for the values of a form. An empty field removes its limit. */
function changesOf(lines, values) {
  const isEmpty = (line) => (values[fieldOf(line.resource)] ?? null) === null;
  const unlimited = lines.filter((line) => hasLimit(line) && isEmpty(line)).map((line) => line.resource);
  const filled = lines.filter((line) => !isEmpty(line));
  return { ...byField(filled, (line) => values[fieldOf(line.resource)]), ...(unlimited.length && { unlimited }) };
}

const formOf = (lines) => ({
  only: lines.map((line) => fieldOf(line.resource)),
  overrides: byField(lines, (line) => ({ "x-form": { label: `quota-${line.resource}`, hint: "quota-new" } })),
  preset: byField(lines.filter(hasLimit), typedLimit),
  placeholders: byField(lines, () => () => t("quota.unlimited")),
});

/** A quota has a line for host devices only if they are used or limited, but its form always has their field. */
const withDevices = (lines) =>
  lines.some((line) => line.resource === "devices") ? lines : [...lines, { resource: "devices", limit: null, used: 0 }];

function changeQuota(owner, name, present) {
  const lines = withDevices(present);
  keyedDialog(
    "SetQuota",
    "quota.change",
    { name },
    {
      fixed: owner,
      shown: Object.fromEntries(Object.keys(owner).map((key) => [key, name])),
      formOptions: {
        ...formOf(lines),
        consequences: byField(lines, (line) => () => t("quota.in-use", { amount: amount(line, line.used) })),
      },
      adjust: (values) => changesOf(lines, values),
      isReady: (values) => Object.keys(values).length > 0,
      done: () => toast(t("quota.change.said", { name })),
    },
  );
}

const pathOf = (owner) => `/v1/quota?${new URLSearchParams(owner)}`;

/** Load the quota of `owner`, which is {customer: ID} or {project: ID}, and open the dialog that changes it. */
export const editQuota = (owner, name) =>
  get(pathOf(owner)).then(
    ({ items }) => changeQuota(owner, name, items),
    (problem) => toast(problem.message, "fault"),
  );

/** `owner` is {customer: ID} or {project: ID}, and `name` its name. Returns {element, end()}. */
export function quotaSection(owner, name) {
  const error = errorBox();
  const body = h("section", { class: "section quota" }, h("p", { class: "muted" }, t("loading")));
  function show({ items }) {
    error.clear();
    const button = smallButton(t("quota.change"), () => changeQuota(owner, name, items), { "data-key": "quota" });
    const others = items.filter((line) => !hasLimit(line)).map(usedText);
    replaceKeepingFocus(body, [
      h("div", { class: "section-head with-button" }, h("h3", {}, t("quota")), writeButton(button, "quota.change")),
      h("div", { class: "quota-bars" }, items.filter(hasLimit).map(limitBar)),
      others.length ? h("p", { class: "muted pad" }, t("quota.others", { amounts: others.join(" · ") })) : "",
    ]);
  }
  const { end } = liveAnswer(pathOf(owner), ["quota"], show, error.show);
  return { element: h("div", {}, error.box, body), end };
}

/** The limit to propose to a new customer: that of the default quota, unless the cluster has less. */
function proposedLimit(line) {
  const sum = (kind, amountOf) => [...rowsOf(kind).values()].reduce((total, row) => total + (amountOf(row) ?? 0), 0);
  const total = { memory: sum("nodes", memoryLimit) / 1024, disk: sum("pools", (pool) => pool.capacity_bytes) / GIB }[line.resource];
  const limit = hasLimit(line) ? typedLimit(line) : PROPOSAL[line.resource];
  return total && limit > total ? Math.ceil(total * PROPOSED_SHARE) : limit;
}

/**
 * The quota as a part of the dialog for a new customer. Resolves with {schemas, preset, placeholders, isValid(values),
 * save(customer, values)}.
 */
export async function proposeQuota() {
  const lines = (await get(DEFAULT_PATH)).items.filter((line) => line.resource in PROPOSAL);
  const schemaOf = ({ resource, unit }) => ({
    type: "integer",
    minimum: 0,
    ...(unit === "bytes" && { "x-unit": resource === "memory" ? "MiB" : "GiB" }),
    "x-form": { label: `quota-${resource}`, hint: "quota-new", group: "quota" },
  });
  const isCount = (value) => value === undefined || (Number.isInteger(value) && value >= 0);
  return {
    schemas: byField(lines, schemaOf),
    preset: byField(lines, proposedLimit),
    placeholders: formOf(lines).placeholders,
    isValid: (values) => lines.every((line) => isCount(values[fieldOf(line.resource)])),
    async save(customer, values) {
      const changes = changesOf(lines, values);
      if (Object.keys(changes).length) await send("PATCH", `/v1/customers/${customer.id}/quota`, changes);
    },
  };
}

function changeDefault(present) {
  const lines = withDevices(present);
  keyedDialog("SetDefaultQuota", "quota.default", {}, { formOptions: formOf(lines), adjust: (values) => changesOf(lines, values) });
}

/** Open the dialog that changes the quota of new customers. */
export const editDefaultQuota = async () => changeDefault((await get(DEFAULT_PATH)).items);

/** The quota that new customers get. Returns {element, end()}. */
export function defaultQuotaSection() {
  const error = errorBox();
  const body = h("section", { class: "section" });
  function show({ items }) {
    error.clear();
    const open = () => changeDefault(items);
    const button = writeButton(smallButton(t("quota.change"), open, { "data-key": "default-quota" }), "portal.change");
    const limits = items.map((line) => fact(nameOf(line), hasLimit(line) ? amount(line, line.limit) : t("quota.unlimited")));
    replaceKeepingFocus(body, [
      h("div", { class: "section-head with-button" }, h("h3", {}, t("quota.default.title")), button),
      h("dl", { class: "facts pad" }, limits),
    ]);
  }
  const { end } = liveAnswer(DEFAULT_PATH, ["default_quota"], show, error.show);
  return { element: h("div", { class: "loaded-list" }, error.box, body), end };
}
