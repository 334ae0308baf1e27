// E-mail to customers: its settings, a test, and what waits, has failed or was sent.
import { fact, replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { liveAnswer } from "../../components/live_answer.js";
import { stateMark } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { fetchAll } from "../../http.js";
import { dateTime, loadErrorTexts, loadTexts, number, t, translateMessage } from "../../i18n.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { customersTab } from "./customer_frame.js";
import { languageChoices } from "./mail_languages.js";

await Promise.all([loadTexts("mail"), loadErrorTexts()]);

const MARKS = { pending: "waiting", failed: "failed", sent: "done" };
const errorOf = (row) => translateMessage(row.error_said) ?? row.error;

async function change(mail) {
  const channels = (await fetchAll("/v1/alert-channels")).filter(({ kind }) => kind === "email");
  if (!channels.length) return toast(t("mail.no-channel"), "fault");
  const overrides = {
    enabled: named("mail-enabled"),
    channel: named("mail-channel", { choices: channels.map(({ name }) => [name, name]) }),
    sender: named("mail-sender"),
    language: named("mail-language", { choices: languageChoices("en", "tr") }),
    logins: named("mail-logins"),
  };
  const { enabled, channel, sender, language, logins } = mail;
  const preset = { enabled, channel: channel || channels[0].name, sender, language, logins: logins.join("\n") };
  // The form leaves empty values out, but here they remove a setting.
  const adjust = (values) => ({ enabled: false, sender: "", logins: [], ...values });
  keyedDialog("ChangeMail", "mail-set", {}, { formOptions: { overrides, preset }, adjust });
}

const test = () =>
  keyedDialog("SendTestMail", "mail-test", {}, { formOptions: { only: ["to"], overrides: { to: named("mail-to") } } });

function settingsSection(mail) {
  const buttons = [
    mail.channel ? changeButton(t("mail-test"), "mail.change", test) : "",
    changeButton(t("mail-set"), "mail.change", () => change(mail).catch(showFailure)),
  ];
  const facts = [
    fact(t("mail.state"), t(mail.enabled ? "mail.on" : "mail.off")),
    fact(t("mail.error"), mail.error && errorOf(mail)),
    fact(t("field.mail-channel"), mail.channel || t("mail.unset")),
    fact(t("field.mail-sender"), mail.sender),
    fact(t("field.mail-language"), t(`mail.language.${mail.language}`)),
    fact(t("field.mail-logins"), mail.logins.join(", ")),
    fact(t("mail.pending"), number(mail.pending)),
    fact(t("mail.failed"), number(mail.failed)),
  ];
  const head = h("div", { class: "section-head with-button" }, h("h3", {}, t("mail.settings")), h("div", { class: "btns" }, buttons));
  return h("section", { class: "section" }, head, h("dl", { class: "facts pad" }, facts));
}

function settings() {
  const error = errorBox();
  const content = h("div", {}, h("p", { class: "muted" }, t("loading")));
  function show(mail) {
    error.clear();
    replaceKeepingFocus(content, [settingsSection(mail)]);
  }
  const { end } = liveAnswer("/v1/mail", ["mail_settings", "mail", "alert_channel"], show, error.show);
  return { element: h("div", { class: "loaded-list" }, error.box, content), end };
}

const mailLine = (mail) =>
  line(
    mail.recipient,
    [stateMark(MARKS[mail.state], t(`mail.state.${mail.state}`))],
    [detail(t(`mail.kind.${mail.kind}`), mail.customer, dateTime(mail.created_at)), mail.error ? detail(errorOf(mail)) : ""],
  );

const mailList = (key, filter) =>
  loadedList({
    path: `/v1/mail/messages?limit=30&filter=${encodeURIComponent(filter)}`,
    tables: ["mail"],
    title: t(key),
    lines: (rows, hasMore) => [...rows.map(mailLine), ...(hasMore ? [line("…", [], [detail(t("mail.more"))])] : [])],
    emptyText: t(`${key}.none`),
  });

/** The page. */
export const mailPage = () =>
  customersTab("mail", () => [
    settings(),
    mailList("mail.waiting", "state!=sent,state!=obsolete"),
    mailList("mail.sent", "state=sent"),
  ]);
