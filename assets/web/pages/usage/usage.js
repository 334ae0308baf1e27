// What a customer or project has used in a month.
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { selectInput } from "../../components/forms/fields.js";
import { get } from "../../http.js";
import { bytes, loadTexts, number, t } from "../../i18n.js";
import { figures, periodName } from "./figures.js";
import { exportButtons } from "./usage_export.js";

await loadTexts("usage");

const MONTH_COUNT = 13;
const MAX_ROWS = 200;
const HOURS = ["hours", "running_hours", "vcpu_hours", "memory_gb_hours", "disk_gb_hours", "address_hours"];

/** The month that is `offset` months after the present one, such as 2027-01. */
function month(offset) {
  const now = new Date();
  return new Date(Date.UTC(now.getUTCFullYear(), now.getUTCMonth() + offset)).toISOString().slice(0, 7);
}

function cells(row, columns) {
  const note = row.kind === "vm" ? row.plan : t(`usage.kind.${row.kind}`);
  const hours = { ...row, disk_gb_hours: row.disk_gb_hours + row.snapshot_gb_hours + row.backup_gb_hours };
  return [
    [row.name, note && h("span", { class: "muted" }, ` · ${note}`)],
    ...columns.map((name) => number(hours[name], 1)),
    bytes(row.received_bytes),
    bytes(row.sent_bytes),
  ];
}

/** `owner` is {customer: ID} or {project: ID}, and `name` its name. Returns {element}. */
export function usageSection(owner, name) {
  const error = errorBox();
  const body = h("div", {}, h("p", { class: "muted pad" }, t("loading")));
  const offsets = Array.from({ length: MONTH_COUNT }, (_, n) => String(-n));
  const choice = selectInput("usage-month", offsets, (offset) => periodName(month(Number(offset))), {
    "aria-label": t("usage.month"),
    onchange: (event) => load(Number(event.target.value)),
  });
  let lastRequest = 0;

  async function load(offset) {
    const request = (lastRequest += 1);
    const period = { from: month(offset), to: month(offset + 1) };
    const query = new URLSearchParams({ ...owner, ...period, sort: "name", limit: MAX_ROWS });
    const answer = await get(`/v1/usage?${query}`).catch((problem) => problem);
    if (request !== lastRequest) return;
    error.clear();
    body.replaceChildren();
    if (answer instanceof Error) return error.show(answer);
    if (!answer.items.length) return body.append(h("p", { class: "muted pad" }, t("usage.none")));
    const columns = answer.items.some((row) => row.device_hours) ? [...HOURS, "device_hours"] : HOURS;
    const titles = [t("usage.object"), ...[...columns, "received", "sent"].map((column) => t(`usage.col.${column}`))];
    const line = `girginosvm customer usage --${Object.keys(owner)[0]} ${name} --since ${period.from} --until ${period.to}`;
    const note = t(answer.next ? "usage.more" : "usage.export", { n: MAX_ROWS });
    body.append(
      figures(t("usage"), titles, answer.items.map((row) => cells(row, columns))),
      h("p", { class: "muted small pad" }, note, " ", h("span", { class: "mono" }, `${line} --format csv`)),
      exportButtons(name, { ...owner, ...period }),
    );
  }

  load(0);
  const head = h("div", { class: "section-head with-button" }, h("h3", {}, t("usage")), choice);
  return { element: h("section", { class: "section usage" }, head, error.box, body) };
}
