// The API tokens of the signed-in user.
import { icon } from "../../components/dom.js";
import { field, formDialog, nameField } from "../../components/form.js";
import { selectInput } from "../../components/forms/fields.js";
import { button, card, emptyState, moreMenu, row, rows } from "../../components/parts.js";
import { secretDialog } from "../../components/secret_dialog.js";
import { currentUser, get, send } from "../../http.js";
import { dateTime, t } from "../../i18n.js";
import { live, refreshAll } from "../../live.js";
import { change } from "../../operations.js";
import { roleChoices, ROLES } from "./users.js";

const DAYS = [30, 90, 365, 0];

function createDialog() {
  const roles = ROLES.slice(0, ROLES.indexOf(currentUser().role) + 1);
  const daysText = (n) => (n ? t("token.days", { n }) : t("token.never"));
  formDialog({
    title: t("token.create.title"),
    fields: [nameField(), roleChoices(roles), field(t("token.validity"), selectInput("days", DAYS, daysText, { value: 90 }))],
    submit: t("create.do"),
    action: (values) => send("POST", "/v1/tokens", { ...values, days: Number(values.days) }),
    afterwards({ name, token }) {
      refreshAll();
      secretDialog(name, t("token.secret.say"), token);
    },
  });
}

function tokenRow(token) {
  const remove = () =>
    formDialog({
      title: t("delete.title", token),
      loses: t("token.delete.loses"),
      name: token.name,
      submit: t("delete.do"),
      action: () => change("DELETE", `/v1/tokens/${token.id}`, {}, t("delete.done", token)),
    });
  const end = token.expires_at ? t("token.until", { time: dateTime(token.expires_at) }) : t("token.never");
  return row(token.id, token.name, [t(`role.${token.role}`), end], moreMenu(token.name, [{ text: t("delete"), danger: true, action: remove }]));
}

export function tokensSection() {
  const create = !currentUser().suspended && button([icon("plus"), t("token.create")], createDialog, "primary");
  const draw = ({ items }) =>
    items.length
      ? card({ title: t("account.tokens"), text: t("tokens.say"), buttons: create }, rows(items.map(tokenRow)))
      : emptyState("key", t("tokens.none"), t("tokens.say"), create);
  return live(() => get("/v1/tokens"), draw);
}
