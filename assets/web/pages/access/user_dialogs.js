// The dialogs with which an administrator changes a user.
import { h } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { impactList } from "../../components/forms/dialog.js";
import { editDialog } from "../../components/forms/edit_dialog.js";
import { toast } from "../../components/toast.js";
import { send } from "../../http.js";
import { number, t } from "../../i18n.js";
import { reloadSoon, rowsOf } from "../../store.js";

const LISTS = ["users", "tokens"];

export const sessionsText = ({ sessions }) =>
  t(sessions === 1 ? "user.sessions.one" : "user.sessions", { n: number(sessions) });

const showFailure = (problem) => toast(problem.message, "fault");

function showDone(text) {
  LISTS.forEach((list) => reloadSoon(list, 0));
  toast(text);
}

const userDialog = (user, action, doneText, options) =>
  actionDialog({
    action,
    fixed: { user: user.id },
    shown: { user: user.email },
    done: () => showDone(doneText),
    ...options,
  }).catch(showFailure);

export function changeRole(user) {
  editDialog({
    action: "ChangeUser",
    fixed: { user: user.id },
    shown: { user: user.email },
    row: user,
    name: user.email,
    fields: user.role === "admin" ? ["role", "keep_tokens"] : ["role"],
    text: t("user-role.say"),
    isReady: ({ role }) => role !== user.role,
    lists: LISTS,
  });
}

export function setPassword(user) {
  const name = user.email;
  userDialog(user, "SetPassword", t("password.changed"), {
    title: t("password.of", { name }),
    text: t("password.of.say"),
    button: t("password.set", { name }),
  });
}

export function unlockUser(user) {
  const name = user.email;
  userDialog(user, "UnlockUser", t("user-unlock.said", { name }), {
    title: t("user-unlock.title", { name }),
    text: t("user-unlock.say"),
    button: t("user-unlock.do", { name }),
  });
}

export function disableUser(user) {
  const name = user.email;
  const tokens = [...rowsOf("tokens").values()].filter(
    (token) => token.created_by === name && token.state === "active",
  );
  const names = tokens.map((token) => token.name).join(", ");
  const impact = h("div");
  const drawImpact = ({ keep_tokens: keepsTokens }) =>
    impact.replaceChildren(
      impactList([
        ["key", sessionsText(user), "", t("disable.ended")],
        ...(names && !keepsTokens ? [["key", t("disable.tokens", { names }), "", t("disable.revoked")]] : []),
      ]),
    );
  userDialog(user, "DisableUser", t("disable.said", { name }), {
    title: t("disable.title", { name }),
    details: [impact],
    formOptions: { onChange: drawImpact },
    button: t("disable.do", { name }),
    danger: true,
  });
}

export const enableUser = ({ id, email: name }) =>
  send("POST", `/v1/users/${encodeURIComponent(id)}/enable`).then(
    () => showDone(t("said.enabled", { name })),
    showFailure,
  );

export function deleteUser(user) {
  const name = user.email;
  userDialog(user, "RemoveUser", t("user-delete.done", { name }), {
    title: t("user-delete.title", { name }),
    text: t(user.provider ? "user-delete.external" : "user-delete.say"),
    button: t("user-delete.do", { name }),
    danger: true,
  });
}
