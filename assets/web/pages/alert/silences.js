// Silences of alerts: the list, and the dialogs that begin and end one.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { get } from "../../http.js";
import { dateTime, t } from "../../i18n.js";
import { rowsOf } from "../../store.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { alertPage } from "./alert_frame.js";

/** `overrides`: those of the fields besides the duration and the reason. `options` are those of `actionDialog`. */
const silenceDialog = (key, words, overrides, options) =>
  keyedDialog("SilenceAlerts", key, words, {
    extraFields: { why: { type: "string", maxLength: 200, ...named("silence-why") } },
    formOptions: {
      only: ["duration", ...Object.keys(overrides), "why"],
      preset: { duration: "2h" },
      overrides: { duration: named("silence-duration"), ...overrides },
    },
    done: (silence) => toast(t("silence.said", { time: dateTime(silence.until) })),
    ...options,
  });

/** Open the dialog that silences the rule and the object of an alert. */
export const silenceAlert = (alert) => silenceDialog("silence-alert", alert, {}, { fixed: { alert: alert.id } });

async function add() {
  const rules = await get("/v1/alert-rules").catch((problem) => problem);
  if (rules instanceof Error) return showFailure(rules);
  const choices = (rows) => [["", t("silence.any")], ...[...rows].map(({ name }) => [name, name])];
  const overrides = {
    rule: named("silence-rule", { choices: choices(rules.items) }),
    node: named("silence-node", { choices: choices(rowsOf("nodes").values()) }),
    vm: named("silence-vm"),
  };
  const adjust = (values) => (values.rule || values.node || values.vm ? values : { ...values, all: true });
  silenceDialog("silence-add", {}, overrides, { adjust });
}

const scopeOf = ({ rule, object_name: name }) => [rule, name].filter(Boolean).join(", ") || t("silence.all");

function silenceLine(silence) {
  const scope = scopeOf(silence);
  const end = () => keyedDialog("EndSilence", "silence-end", { scope }, { fixed: { silence: silence.id } });
  return line(
    scope,
    [],
    [
      detail(t("silence.until", { time: dateTime(silence.until) }), silence.reason),
      detail(silence.created_by, time(silence.created_at)),
    ],
    changeButton(t("silence-end"), "alert.silence", end, scope),
  );
}

/** The page. */
export const silencesPage = () =>
  alertPage("silences", () => [
    loadedList({
      path: "/v1/alert-silences?limit=200",
      tables: ["alert_silence"],
      title: t("alerts.tab.silences"),
      lines: (silences) => silences.map(silenceLine),
      emptyText: t("silence.none"),
      button: () => changeButton(t("silence-add"), "alert.silence", add),
      note: t("silence.note"),
    }),
  ]);
