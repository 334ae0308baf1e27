// The users of the customer, for its owners.
import { icon } from "../../components/dom.js";
import { choices, formDialog, textField } from "../../components/form.js";
import { loadRows } from "../../components/paged_list.js";
import { button, card, moreMenu, row, rows } from "../../components/parts.js";
import { secretDialog } from "../../components/secret_dialog.js";
import { currentUser, send } from "../../http.js";
import { ago, t } from "../../i18n.js";
import { live, refreshAll } from "../../live.js";
import { change } from "../../operations.js";
import { mayChange } from "../../permissions.js";

/** The roles, from the one with the fewest rights. */
export const ROLES = ["reader", "member", "owner"];

/** The choice among `roles`. */
export const roleChoices = (roles, selected) =>
  choices(t("role"), "role", roles.map((role) => ({ value: role, title: t(`role.${role}`), text: t(`role.${role}.say`) })), selected);

function showInvitation(user) {
  refreshAll();
  secretDialog(t("user.link.title"), t("user.link.say", user), user.invitation_url);
}

const inviteDialog = () =>
  formDialog({
    title: t("user.invite.title"),
    fields: [textField(t("email"), "email", { inputmode: "email" }), roleChoices(ROLES, "member")],
    submit: t("user.link.do"),
    action: ({ email, role }) => send("POST", "/v1/users", { email: email.trim(), role }),
    afterwards: showInvitation,
  });

function userMenu(user) {
  const path = `/v1/users/${user.id}`;
  const changeRole = () =>
    formDialog({
      title: t("user.role.title", user),
      text: t("user.role.say"),
      fields: roleChoices(ROLES, user.role),
      submit: t("save"),
      action: (values) => values.role !== user.role && change("PATCH", path, values, t("saved")),
    });
  const inviteAgain = () =>
    formDialog({
      title: t("user.link.title"),
      text: t("user.again.say", user),
      submit: t("user.link.do"),
      action: () => send("POST", `${path}/invitation`),
      afterwards: showInvitation,
    });
  const remove = () =>
    formDialog({
      title: t("user.remove.title", user),
      loses: t("user.remove.loses", user),
      name: user.email,
      submit: t("remove.do"),
      action: () => change("DELETE", path, {}, t("user.remove.done", user)),
    });
  return moreMenu(user.email, [
    { text: t("user.role"), action: changeRole },
    { text: t("user.again"), action: inviteAgain },
    { text: t("remove"), danger: true, action: remove },
  ]);
}

function userRow(user) {
  const isSelf = user.id === currentUser().id;
  const lastSignIn = user.last_sign_in_at && t("user.signed-in", { ago: ago(user.last_sign_in_at) });
  const state = { invited: t("user.invited"), locked: t("user.locked") }[user.state] ?? lastSignIn;
  const details = [t(`role.${user.role}`), user.second_factor && t("factor"), isSelf ? t("user.you") : state];
  return row(user.id, user.email, details, mayChange() && !isSelf && user.state !== "locked" && userMenu(user));
}

export function usersSection() {
  const invite = mayChange() && button([icon("plus"), t("user.invite")], inviteDialog, "primary");
  const draw = ({ items }) => card({ title: t("account.users"), text: t("users.say"), buttons: invite }, rows(items.map(userRow)));
  return live(() => loadRows("/v1/users"), draw);
}
