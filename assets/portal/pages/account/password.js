// Choosing and changing one's own password.
import { fieldProblem, formDialog, passwordField } from "../../components/form.js";
import { currentUser } from "../../http.js";
import { t } from "../../i18n.js";
import { change } from "../../operations.js";

/** The fields `new` and `repeated`. */
export const newPasswordFields = () => [
  passwordField(t("password.new"), "new", "new", t("password.rule")),
  passwordField(t("password.repeat"), "repeated", "new"),
];

/** Throws if the two new passwords differ. */
export function checkRepetition(values) {
  if (values.new !== values.repeated) throw fieldProblem("repeated", t("password.differs"));
}

/** The field for the present password; nothing for a user who signs in with links only. */
export const currentPasswordField = (name) =>
  currentUser().has_password && passwordField(t("password.current"), name, "current");

export const passwordDialog = () =>
  formDialog({
    title: t("password"),
    text: t("password.change.say"),
    fields: [currentPasswordField("current"), newPasswordFields()],
    submit: t("save"),
    action(values) {
      checkRepetition(values);
      return change("POST", "/v1/auth/password", { current: values.current, new: values.new }, t("password.changed"));
    },
  });
