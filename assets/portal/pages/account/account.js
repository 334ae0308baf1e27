// The account: one's own sign-in and sessions, the users of the customer, and API tokens.
import { button, card, facts, pageHead, row, rows, tabs } from "../../components/parts.js";
import { get, loadUser, signOut } from "../../http.js";
import { t } from "../../i18n.js";
import { live } from "../../live.js";
import { showProblem } from "../../operations.js";
import { isOwner } from "../../permissions.js";
import { to } from "../../router.js";
import { keysSection } from "../ssh_keys.js";
import { mailSection } from "./mail.js";
import { codesDialog, passkeysCard } from "./passkeys.js";
import { passwordDialog } from "./password.js";
import { removeDialog, setUpDialog } from "./second_factor.js";
import { sessionsSection } from "./sessions.js";
import { tokensSection } from "./tokens.js";
import { usersSection } from "./users.js";

function factorRows(user, list) {
  const hasPasskeys = list.items.length > 0;
  const app = list.has_app ? button(t("remove"), () => removeDialog(hasPasskeys)) : button(t("factor.set-up"), () => setUpDialog(list));
  if (!user.second_factor) return [row("factor", t("factor"), [t("factor.off")], app)];
  const codes = button(t("codes.replace"), () => codesDialog(list));
  const factor = row("factor", t("factor"), [t("factor.on", { n: user.recovery_codes_left })], codes, !hasPasskeys && app);
  return [factor, hasPasskeys && row("app", t("factor.app"), [t(list.has_app ? "factor.app.on" : "factor.app.off")], app)];
}

const loadProfile = () => Promise.all([loadUser(), get("/v1/auth/passkeys")]);

const drawProfile = ([user, passkeys]) => [
  card(
    { title: user.email },
    facts([
      [t("customer"), user.customer],
      [t("role"), `${t(`role.${user.role}`)}: ${t(`role.${user.role}.say`)}`],
    ]),
  ),
  card(
    { title: t("account.security") },
    rows([
      row("password", t("password"), [!user.has_password && t("password.none")], button(t(user.has_password ? "edit" : "password.set"), passwordDialog)),
      ...factorRows(user, passkeys),
    ]),
  ),
  passkeysCard(passkeys),
];

const SECTIONS = { profile: () => live(loadProfile, drawProfile), sessions: sessionsSection, users: usersSection, keys: keysSection, tokens: tokensSection };

export function accountPage(wanted) {
  const names = Object.keys(SECTIONS).filter((name) => name !== "users" || isOwner());
  const current = names.includes(wanted) ? wanted : "profile";
  const links = names.map((name) => [to("account", name), t(`account.${name}`)]);
  return [
    pageHead(t("place.account"), button(t("sign-out"), () => signOut().catch(showProblem))),
    tabs(t("place.account"), links, to("account", current)),
    SECTIONS[current](),
    current === "profile" ? mailSection() : "",
  ];
}
