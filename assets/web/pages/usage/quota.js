// The quota of a customer or project: a bar for each limit, and the dialog that changes them.
import { capacity, capacityBar } from "../../components/capacity.js";
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { liveAnswer } from "../../components/live_answer.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get } from "../../http.js";
import { bytes, loadTexts, number, t } from "../../i18n.js";

await loadTexts("usage");

const GIB = 2 ** 30;
const fieldOf = (resource) => ({ memory: "memory_mb", disk: "disk_gb" })[resource] ?? resource;
const amount = (line, value) => (line.unit === "bytes" ? bytes(value) : number(value));
const nameOf = (line) => t(`field.quota-${line.resource}`);
const hasLimit = (line) => line.limit !== null;

function limitBar(line) {
  const excess = line.used - line.limit;
  const note =
    excess > 0
      ? t("quota.over", { amount: amount(line, excess) })
      : t("quota.free", { amount: amount(line, line.free) });
  const bar = capacityBar(line.used, line.limit || line.used, 1, nameOf(line));
  return capacity(nameOf(line), amount(line, line.used), amount(line, line.limit), bar, note);
}

/** An empty field removes its limit. */
function changeQuota(owner, name, lines) {
  const byField = (list, valueOf) => Object.fromEntries(list.map((line) => [fieldOf(line.resource), valueOf(line)]));
  function adjust(values) {
    const isEmpty = (line) => (values[fieldOf(line.resource)] ?? null) === null;
    const unlimited = lines.filter((line) => hasLimit(line) && isEmpty(line)).map((line) => line.resource);
    const filled = lines.filter((line) => !isEmpty(line));
    return { ...byField(filled, (line) => values[fieldOf(line.resource)]), ...(unlimited.length && { unlimited }) };
  }
  keyedDialog(
    "SetQuota",
    "quota.change",
    { name },
    {
      fixed: owner,
      shown: Object.fromEntries(Object.keys(owner).map((key) => [key, name])),
      formOptions: {
        only: lines.map((line) => fieldOf(line.resource)),
        overrides: byField(lines, (line) => named(`quota-${line.resource}`)),
        preset: byField(lines.filter(hasLimit), (line) => line.limit / (line.unit === "bytes" ? GIB : 1)),
        placeholders: byField(lines, () => () => t("quota.unlimited")),
        consequences: byField(lines, (line) => () => t("quota.in-use", { amount: amount(line, line.used) })),
      },
      adjust,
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
    const others = items.filter((line) => !hasLimit(line)).map((line) => `${nameOf(line)}: ${amount(line, line.used)}`);
    replaceKeepingFocus(body, [
      h("div", { class: "section-head with-button" }, h("h3", {}, t("quota")), writeButton(button, "quota.change")),
      h("div", { class: "quota-bars" }, items.filter(hasLimit).map(limitBar)),
      others.length ? h("p", { class: "muted pad" }, t("quota.others", { amounts: others.join(" · ") })) : "",
    ]);
  }
  const { end } = liveAnswer(pathOf(owner), ["quota"], show, error.show);
  return { element: h("div", {}, error.box, body), end };
}
