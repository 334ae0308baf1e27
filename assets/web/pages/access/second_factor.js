// Second factors in the settings: the user's own, and the reset of another user's.
import { h } from "../../components/dom.js";
import { labelled, smallButton, textInput } from "../../components/forms/fields.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { secretDialog } from "../../components/secret_dialog.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { send } from "../../http.js";
import { number, t } from "../../i18n.js";
import { scanStep } from "./enrolment.js";
import { ask, askWithProof } from "./passkeys.js";

const post = (path) => (values) => send("POST", path, values);

const showCodes = (changed) => (answer) => {
  changed();
  secretDialog(t("factor.codes"), t("passkey.keep-codes"), answer.recovery_codes.join("\n"));
};

/** Lead the user through setting up an app. `list`: the answer about their passkeys, if they have any. */
export function setUp(changed, list = { items: [], origins: [] }) {
  const title = t("factor.set-up.title");
  const scan = (secret) =>
    ask(post("/v1/auth/totp/confirm"), showCodes(changed), {
      title,
      button: t("factor.turn-on"),
      body: scanStep(secret),
    });
  askWithProof(list, post("/v1/auth/totp"), scan, {
    title,
    button: t("factor.next"),
    body: h("p", {}, t("factor.needs-app")),
  });
}

const codeDialog = (key) => ({
  title: t(`${key}.title`),
  button: t(`${key}.do`),
  body: [
    h("p", {}, t(`${key}.say`)),
    labelled(t("factor.any-code"), textInput("code", { autocomplete: "one-time-code" })),
  ],
});

function replaceCodes(changed, list) {
  const dialog = codeDialog("factor-codes");
  if (!list.items.length) return ask(post("/v1/auth/totp/recovery-codes"), showCodes(changed), dialog);
  askWithProof(list, post("/v1/auth/passkeys/recovery-codes"), showCodes(changed), { ...dialog, body: dialog.body[0] });
}

const offKey = (list) => (list.items.length ? "app-off" : "factor-off");

function turnOff(changed, list) {
  const done = () => {
    toast(t(`${offKey(list)}.said`));
    changed();
  };
  ask(post("/v1/auth/totp/disable"), done, { ...codeDialog(offKey(list)), danger: true });
}

/** The state of the second factor of `account`, the answer of whoami. */
export function factorText(account) {
  if (account.provider && !account.uses_password) return t("factor.at-provider", account);
  return account.second_factor ? t("factor.on", { n: number(account.recovery_codes_left) }) : t("factor.off");
}

/** The buttons for the second factor of `account`. `changed()` is called after each change. */
export function factorButtons(account, changed) {
  if (!account.uses_password) return [];
  const list = account.passkeys;
  const button = (key, open) => writeButton(smallButton(t(key), () => open(changed, list)));
  if (!account.second_factor) return [button("factor.set-up", setUp)];
  return [button("factor-codes", replaceCodes), list.has_app ? button(offKey(list), turnOff) : button("factor.add-app", setUp)];
}

/** Ask whether to remove the second factor of another user. */
export const resetFactor = (user) =>
  keyedDialog("ResetSecondFactor", "factor-reset", user, {
    fixed: { user: user.id },
    shown: { user: user.email },
    danger: true,
  });
