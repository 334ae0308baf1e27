// The section with the users of a customer, and the dialogs that add, change and remove them.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { secretDialog } from "../../components/secret_dialog.js";
import { stateMark } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { dateTime, loadTexts, t } from "../../i18n.js";
import { changeButton } from "../vm/vm_dialog.js";

await loadTexts("tenants");

const ROLES = ["reader", "member", "owner"];
const roleField = () => named("tenant-role", { choices: ROLES.map((role) => [role, t(`role.${role}`)]) });
const passwordField = (key) => named(key, { isSecret: true });
const showInvitation = (user) =>
  secretDialog(t("tenant.invitation.title"), t("tenant.invitation.say", user), user.invitation_url);

function add(customer) {
  const overrides = { email: named("tenant-email"), role: roleField(), password: passwordField("tenant-first-password") };
  keyedDialog("AddTenant", "tenant-add", customer, {
    fixed: { customer: customer.name },
    formOptions: { overrides },
    done: (user) => (user.invitation_url ? showInvitation(user) : toast(t("tenant-add.said", user))),
  });
}

function menuOf(customer, user) {
  const target = { customer: customer.name, user: user.email };
  /** An item whose dialog has no fields unless `options` name some. */
  function item(key, permission, action, { fixed, ...options }) {
    const open = () => keyedDialog(action, key, user, { fixed: { ...target, ...fixed }, formOptions: { only: [] }, ...options });
    return [key, permission, open, options.danger];
  }
  const change = (key, options) => item(key, "tenant.change", "ChangeTenant", options);
  const isLocked = user.state === "locked";
  return moreMenu(user.email, [
    !isLocked &&
      item("tenant-link", "tenant.link", "CreateSignInLink", {
        done: (link) => secretDialog(t("tenant.link.title"), t("tenant.link.say", link), link.url),
      }),
    change("tenant-role", {
      formOptions: { only: ["role"], overrides: { role: roleField() }, preset: { role: user.role } },
      isReady: ({ role }) => role !== user.role,
    }),
    !isLocked && change("tenant-invite", { fixed: { invite: true }, done: showInvitation }),
    change("tenant-password", {
      formOptions: { only: ["password"], overrides: { password: passwordField("tenant-password") } },
      isReady: ({ password }) => Boolean(password),
    }),
    user.second_factor && change("tenant-reset", { fixed: { reset_second_factor: true }, danger: true }),
    change(isLocked ? "tenant-unlock" : "tenant-lock", { fixed: { locked: !isLocked }, danger: !isLocked }),
    item("tenant-remove", "tenant.delete", "RemoveTenant", { danger: true }),
  ]);
}

function marksOf({ state }) {
  if (state === "active") return [];
  return [state === "locked" ? stateMark("attention", t("tenant.state.locked")) : tag(t(`tenant.state.${state}`))];
}

function userLine(customer, user) {
  const time = user.last_sign_in_at && dateTime(user.last_sign_in_at);
  const facts = detail(
    t(`role.${user.role}`),
    user.second_factor && t("tenant.second-factor"),
    time ? t("tenant.signed-in", { time }) : t("tenant.never-signed-in"),
  );
  return line(user.email, marksOf(user), [facts], menuOf(customer, user));
}

export const tenantList = (customer) =>
  loadedList({
    path: `/v1/customers/${customer.id}/users?sort=email&limit=1000`,
    tables: ["tenant_user", "tenant_link", "tenant_second_factor"],
    title: t("tenant.users"),
    lines: (users) => users.map((user) => userLine(customer, user)),
    emptyText: t("tenant.none"),
    button: () => changeButton(t("tenant-add"), "tenant.create", () => add(customer)),
  });
