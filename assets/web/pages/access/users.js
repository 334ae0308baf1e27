// The tab Users of the settings.
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { storedList } from "../../components/lists/stored_list.js";
import { stateMark } from "../../components/status.js";
import { currentUser } from "../../http.js";
import { t } from "../../i18n.js";
import { to } from "../../router.js";
import { watch } from "../../store.js";
import { settingsTab } from "../settings_frame.js";
import { grantRole } from "./grants.js";
import { resetFactor } from "./second_factor.js";
import {
  changeRole,
  deleteUser,
  disableUser,
  enableUser,
  sessionsText,
  setPassword,
  unlockUser,
} from "./user_dialogs.js";

function userLine(user) {
  const item = (key, open, isDangerous = false) => [key, "", () => open(user), isDangerous];
  return line(
    user.email,
    [user.disabled && stateMark("disabled"), user.second_factor && tag(t("factor"))],
    detail(
      t(`role.${user.role}`),
      user.provider,
      user.must_change_password ? t("user.must-change") : sessionsText(user),
    ),
    moreMenu(user.email, [
      !user.provider && item("user-role", changeRole),
      user.role !== "admin" && item("grant", () => grantRole(user.email)),
      !user.provider && item("password.set-short", setPassword),
      user.second_factor && user.email !== currentUser()?.name && item("factor-reset", resetFactor),
      !user.disabled && item("user-unlock", unlockUser),
      user.disabled ? item("enable", enableUser) : item("disable", disableUser, true),
      item("delete", deleteUser, true),
    ]),
  );
}

/** The page. */
export function usersPage() {
  const create = { text: t("user.create"), address: to("settings", "users", "new") };
  function list() {
    const users = storedList({ kind: "users", title: t("settings.people"), lineOf: userLine, create });
    const stops = [users.end, watch("tokens", () => {})]; // the dialog that disables a user names the user's tokens
    return { element: users.element, end: () => stops.forEach((stop) => stop()) };
  }
  return settingsTab("users", () => [list()], create.address);
}
