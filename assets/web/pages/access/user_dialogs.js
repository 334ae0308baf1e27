// Dialogs that change the role of a user, or delete the user.
import { actionDialog } from "../../components/forms/action_dialog.js";
import { editDialog } from "../../components/forms/edit_dialog.js";
import { toast } from "../../components/toast.js";
import { t } from "../../i18n.js";
import { reloadSoon } from "../../store.js";

const LISTS = ["users", "tokens"];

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

export function deleteUser({ id, email: name, provider }) {
  actionDialog({
    action: "RemoveUser",
    fixed: { user: id },
    shown: { user: name },
    title: t("user-delete.title", { name }),
    text: t(provider ? "user-delete.external" : "user-delete.say"),
    button: t("user-delete.do", { name }),
    danger: true,
    done() {
      LISTS.forEach((list) => reloadSoon(list, 0));
      toast(t("user-delete.done", { name }));
    },
  }).catch((problem) => toast(problem.message, "fault"));
}
