// The notes about planned maintenance, above the pages of VMs.
import { h } from "../components/dom.js";
import { statusNote } from "../components/status_note.js";
import { get } from "../http.js";
import { dateTime, language, t } from "../i18n.js";
import { poll, redrawing } from "../live.js";

const MAX_NAMES = 20;

function note({ starts_at: start, ends_at: end, vms, text, text_tr: turkish }) {
  const lines = ((language() === "tr" && turkish) || text).split("\n").filter(Boolean);
  const names = [...vms.slice(0, MAX_NAMES), ...(vms.length > MAX_NAMES ? ["…"] : [])].join(", ");
  return statusNote(
    "attn",
    t("maintenance.title"),
    t("maintenance.time", { start: dateTime(start), end: dateTime(end) }),
    ...[...lines, t("maintenance.vms", { vms: names })].map((line) => h("p", {}, line)),
  );
}

/** An element that is empty while nothing is planned. */
export function maintenanceNotes() {
  const element = h("div", { class: "notes maintenance" });
  const redraw = redrawing(element, (items) => items.map(note));
  // An idle cluster notices the end of a maintenance only with its next change.
  const show = ({ items }) => redraw(items.filter((item) => new Date(item.ends_at) > Date.now()));
  poll(element, { load: () => get("/v1/maintenance"), show, fail() {} });
  return element;
}
