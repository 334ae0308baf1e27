// The languages of the e-mails to the user and to the customer. Shown only if the provider sends e-mail.
import { h } from "../../components/dom.js";
import { choices, formDialog } from "../../components/form.js";
import { button, card, row, rows } from "../../components/parts.js";
import { currentUser, get } from "../../http.js";
import { t } from "../../i18n.js";
import { live } from "../../live.js";
import { change } from "../../operations.js";
import { isOwner } from "../../permissions.js";

const nameOf = (language) => t(`mail.language.${language}`);

function languageRow(key, path, language) {
  const options = ["en", "tr"].map((value) => ({ value, title: nameOf(value) }));
  const open = () =>
    formDialog({
      title: t(key),
      fields: choices(t("mail.language"), "language", options, language),
      submit: t("save"),
      action: (values) => change("POST", path, values, t("saved")),
    });
  return row(key, t(key), [nameOf(language)], !currentUser().suspended && button(t("edit"), open));
}

function draw(mail) {
  const own = languageRow("mail.own", "/v1/mail/language", mail.language);
  const others = isOwner() ? [languageRow("mail.customer", "/v1/mail/customer-language", mail.customer_language)] : [];
  return mail.enabled && card({ title: t("mail") }, rows([own, ...others]));
}

export const mailSection = () => h("div", { class: "mail-languages" }, live(() => get("/v1/mail"), draw));
