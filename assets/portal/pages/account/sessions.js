// The browsers in which the user is signed in.
import { button, card, row, rows } from "../../components/parts.js";
import { get } from "../../http.js";
import { ago, dateTime, t } from "../../i18n.js";
import { live } from "../../live.js";
import { change, showProblem } from "../../operations.js";

function sessionRow(session) {
  const end = () => change("DELETE", `/v1/sessions/${session.id}`, {}, t("session.ended")).catch(showProblem);
  const use = session.current ? t("session.current") : t("session.used", { ago: ago(session.last_used_at) });
  const details = [use, t("session.since", { time: dateTime(session.created_at) })];
  return row(session.id, session.address, details, !session.current && button(t("session.end"), end));
}

export const sessionsSection = () =>
  live(
    () => get("/v1/sessions"),
    ({ items }) => card({ title: t("account.sessions"), text: t("sessions.say") }, rows(items.map(sessionRow))),
  );
