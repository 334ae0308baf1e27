// Asks for the password, a code or a passkey again, when the server does not take the session alone as proof.
import { fieldProblem, formDialog, passwordField, textField } from "../../components/form.js";
import { currentUser, get, send } from "../../http.js";
import { t } from "../../i18n.js";
import { canSign, sign } from "../../passkeys.js";

function fields({ has_password: hasPassword, second_factor: hasFactor }, hasPasskey) {
  const required = !(hasPassword && hasFactor) && !hasPasskey;
  const password = hasPassword && passwordField(t("password.current"), "password", "current");
  if (password) password.querySelector("input").required = required;
  return [password, hasFactor && textField(t("factor.any-code"), "code", { autocomplete: "one-time-code", required })];
}

/** Resolves to whether the user has confirmed. One who has neither password nor code needs a new link instead. */
export async function confirmIdentity() {
  const user = currentUser();
  if (!user.has_password && !user.second_factor) return false;
  const list = await get("/v1/auth/passkeys");
  const textKey = user.has_password && user.second_factor ? "identity.either" : "identity.say";
  return new Promise((done) => {
    let isConfirmed = false;
    const box = formDialog({
      title: t("identity.title"),
      text: t(canSign(list) ? "identity.passkey" : textKey),
      fields: fields(user, canSign(list)),
      submit: t("continue"),
      async action(values) {
        const isEmpty = !values.password && !values.code;
        if (isEmpty && !canSign(list)) throw fieldProblem("password", t("invalid.missing"));
        await send("POST", "/v1/auth/confirm", isEmpty ? { assertion: await sign(list.items, false) } : values);
        isConfirmed = true;
      },
    });
    box.addEventListener("close", () => done(isConfirmed));
  });
}
