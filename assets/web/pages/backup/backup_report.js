// The report on the backups of the last 24 hours, and the alert channels that get it each day.
import { replaceKeepingFocus, section } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { proposedZone, zoneRequest } from "../../components/forms/schedule_zone.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { liveAnswer } from "../../components/live_answer.js";
import { serverText } from "../../components/server_text.js";
import { stateMark } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { get } from "../../http.js";
import { dateTime, t } from "../../i18n.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { backupPage } from "./backup_frame.js";

// The report reads much, so it does not follow each single backup.
const TABLES = ["backup_policy", "backup_report"];

async function chooseChannel() {
  const answer = await get("/v1/alert-channels?limit=1000").catch((problem) => problem);
  if (answer instanceof Error) return showFailure(answer);
  const choices = answer.items.filter(({ kind }) => kind !== "heartbeat").map(({ name }) => [name, name]);
  if (!choices.length) return toast(t("report.needs-channel"), "attn");
  const overrides = { channel: named("report-channel", { choices }), at: named("report-at") };
  const preset = { channel: choices[0][0], schedule_zone: proposedZone() };
  const adjust = ({ schedule_zone: zone, ...values }) => ({ ...values, ...zoneRequest(zone) });
  keyedDialog("SetBackupReport", "report-send", {}, { formOptions: { preset, overrides }, adjust });
}

function channelLine({ channel, at, schedule_zone: zone, next_at: nextAt }) {
  const stop = () => keyedDialog("SetBackupReport", "report-stop", { name: channel }, { fixed: { channel, at: "off" } });
  return line(
    channel,
    "",
    [detail(t("report.daily", { time: at, zone }), t("schedule.next", { time: dateTime(nextAt) }))],
    [changeButton(t("report-stop"), "channel.change", stop, channel)],
  );
}

function factLine({ state, says, said }) {
  const mark = stateMark(state === "ok" ? "done" : "attention", t(`report.is.${state}`));
  return h("li", { class: "entry-line" }, h("div", { class: "grow" }, mark, serverText(said, says)));
}

function report() {
  const error = errorBox();
  const body = h("div", { class: "sections" }, h("p", { class: "muted" }, t("loading")));
  function show(answer) {
    error.clear();
    const title = t("report.since", { time: dateTime(answer.since) });
    const send = changeButton(t("report-send"), "channel.change", chooseChannel);
    replaceKeepingFocus(body, [
      section(title, answer.report.map(factLine)),
      section(t("report.channels"), answer.sent_to.map(channelLine), t("report.not-sent"), send),
    ]);
  }
  return {
    element: h("div", { class: "loaded-list" }, error.box, body),
    end: liveAnswer("/v1/backup-report", TABLES, show, (problem) => error.show(problem)).end,
  };
}

/** The page. */
export const backupReportPage = () => backupPage("report", () => [report()]);
