// The section with the languages of the e-mails to a customer and to its users.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { loadTexts, t } from "../../i18n.js";
import { changeButton } from "../vm/vm_dialog.js";

await loadTexts("mail");

/** The choices of a field for these languages. */
export const languageChoices = (...languages) => languages.map((each) => [each, t(`mail.language.${each}`)]);

function languageLine(customer, row) {
  const overrides = { language: named("mail-own-language", { choices: languageChoices("default", "en", "tr") }) };
  const open = () =>
    keyedDialog("SetMailLanguage", "mail-language", row, {
      fixed: { customer: customer.name, ...(row.recipient === "user" && { user: row.email }) },
      formOptions: { only: ["language"], overrides, preset: { language: row.chosen ? row.language : "default" } },
    });
  return line(
    t(`mail.language.${row.language}`),
    [],
    [detail(t(`mail.recipient.${row.recipient}`), row.email)],
    changeButton(t("mail-language"), "tenant.change", open, row.email),
  );
}

export const languageList = (customer) =>
  loadedList({
    path: `/v1/customers/${customer.id}/language`,
    tables: ["mail_language", "mail_settings", "tenant_user", "customer"],
    title: t("mail.languages"),
    lines: (rows) => rows.map((row) => languageLine(customer, row)),
    emptyText: "",
  });
