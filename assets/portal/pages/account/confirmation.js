// Asks for the password or a code again, when the server does not take the session alone as proof.
import { fieldProblem, formDialog, passwordField, textField } from "../../components/form.js";
import { currentUser, send } from "../../http.js";
import { t } from "../../i18n.js";

function fields({ has_password: hasPassword, second_factor: hasFactor }) {
  const required = !(hasPassword && hasFactor);
  const password = hasPassword && passwordField(t("password.current"), "password", "current");
  if (password) password.querySelector("input").required = required;
  return [password, hasFactor && textField(t("factor.any-code"), "code", { autocomplete: "one-time-code", required })];
}

/** Resolves to whether the user has confirmed. One who has neither password nor code needs a new link instead. */
export function confirmIdentity() {
  const user = currentUser();
  if (!user.has_password && !user.second_factor) return Promise.resolve(false);
  return new Promise((done) => {
    let isConfirmed = false;
    const box = formDialog({
      title: t("identity.title"),
      text: t(user.has_password && user.second_factor ? "identity.either" : "identity.say"),
      fields: fields(user),
      submit: t("continue"),
      async action(values) {
        if (!values.password && !values.code) throw fieldProblem("password", t("invalid.missing"));
        await send("POST", "/v1/auth/confirm", values);
        isConfirmed = true;
      },
    });
    box.addEventListener("close", () => done(isConfirmed));
  });
}
