// Planned maintenance that was announced to customers, and the dialogs that announce, change and cancel it.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { dateTime, loadTexts, t } from "../../i18n.js";
import { changeButton } from "../vm/vm_dialog.js";
import { customersTab } from "./customer_frame.js";

await loadTexts("mail");

const PERMISSION = "maintenance.change";
const HOUR_MS = 3600_000;
const OVERRIDES = {
  starts_at: named("announce-start"),
  ends_at: named("announce-end"),
  text: named("announce-text"),
  text_tr: named("announce-turkish"),
  nodes: named("announce-nodes", { "x-ref": "" }),
  vms: named("announce-vms", { "x-ref": "" }),
};

/** A time as it is typed, in the zone of the browser: 2027-01-31 22:00+03:00. */
function typedTime(time) {
  const moment = new Date(time);
  const offsetMs = -moment.getTimezoneOffset() * 60_000;
  const text = (ms) => new Date(ms).toISOString().replace("T", " ");
  return `${text(moment.getTime() + offsetMs).slice(0, 16)}${offsetMs < 0 ? "-" : "+"}${text(Math.abs(offsetMs)).slice(11, 16)}`;
}

function announce() {
  const start = (Math.ceil(Date.now() / HOUR_MS) + 24) * HOUR_MS;
  const preset = { starts_at: typedTime(start), ends_at: typedTime(start + HOUR_MS) };
  const only = ["nodes", "vms", "starts_at", "ends_at", "text", "text_tr"];
  keyedDialog("AnnounceMaintenance", "announce", {}, { formOptions: { only, overrides: OVERRIDES, preset } });
}

function menuOf(row, title) {
  const fixed = { maintenance: row.id };
  const preset = { starts_at: typedTime(row.starts_at), ends_at: typedTime(row.ends_at), text: row.text, text_tr: row.text_tr };
  const adjust = (values) => ({ text: "", text_tr: "", ...values }); // the form leaves empty values out
  const change = () => keyedDialog("ChangeMaintenance", "announce-set", {}, { fixed, formOptions: { overrides: OVERRIDES, preset }, adjust });
  const cancel = () => keyedDialog("CancelMaintenance", "announce-cancel", {}, { fixed, danger: true });
  return moreMenu(title, [
    ["announce-set", PERMISSION, change],
    ["announce-cancel", PERMISSION, cancel, true],
  ]);
}

function maintenanceLine(row) {
  const title = `${dateTime(row.starts_at)} – ${dateTime(row.ends_at)}`;
  const isOpen = ["planned", "running"].includes(row.state);
  return line(
    title,
    [tag(t(`announce.state.${row.state}`))],
    [detail(row.text), detail([...row.nodes, ...row.vms].join(", "), isOpen && t("announce.customers", row), t("announce.notified", row))],
    isOpen ? menuOf(row, title) : [],
  );
}

/** The page. */
export const maintenancePage = () =>
  customersTab("maintenance", () => [
    loadedList({
      path: "/v1/maintenance?limit=250",
      tables: ["maintenance", "maintenance_told"],
      title: t("announce.list"),
      lines: (rows) => rows.map(maintenanceLine),
      emptyText: t("announce.none"),
      button: () => changeButton(t("announce"), PERMISSION, announce),
    }),
  ]);
