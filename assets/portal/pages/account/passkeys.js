// One's own passkeys and recovery codes. `list` is the answer of GET /v1/auth/passkeys.
import { h, icon, shape } from "../../components/dom.js";
import { formDialog, textField } from "../../components/form.js";
import { button, card, moreMenu, row, rows } from "../../components/parts.js";
import { secretDialog } from "../../components/secret_dialog.js";
import { toast } from "../../components/toast.js";
import { send } from "../../http.js";
import { t } from "../../i18n.js";
import { refreshAll } from "../../live.js";
import { change } from "../../operations.js";
import { addAction, canSign, deletionText, hasFactor, obstacleText, passkeyDetails, passkeyWarning, withProof } from "../../passkeys.js";
import { currentPasswordField } from "./password.js";

/** The list of a user who has no second factor. */
export const NO_PASSKEYS = { items: [], origins: [], has_app: false };

const nameField = (value = "") => textField(t("passkey.name"), "name", { value, maxlength: 63 });
const showCodes = (codes) => secretDialog(t("codes"), t("passkey.keep-codes"), codes.join("\n"));

/** The fields for a change that needs again what a sign-in needs. Give their values to `withProof`. */
export function proofFields(list) {
  const [required, password] = [!canSign(list), currentPasswordField("password")];
  if (password) password.querySelector("input").required = required;
  const label = t(list.has_app ? "factor.any-code" : "passkey.recovery-code");
  const help = required ? "" : t("passkey.proof");
  return [password, hasFactor(list) && textField(label, "code", { autocomplete: "one-time-code", required }, help)];
}

/** `done()` is called when the passkey is stored, and the user has seen any new recovery codes. */
export const addDialog = (list, done) =>
  formDialog({
    title: t("passkey.add.title"),
    text: t(hasFactor(list) ? "passkey.add.say" : "passkey.add.first"),
    fields: [nameField(), proofFields(list)],
    submit: t("passkey.add.do"),
    action: addAction(list),
    afterwards({ name, recovery_codes: codes }) {
      if (codes.length) return showCodes(codes).addEventListener("close", () => done());
      toast(t("passkey.added", { name }));
      done();
    },
  });

export const codesDialog = (list) =>
  formDialog({
    title: t("codes.replace.title"),
    text: t("codes.replace.say"),
    fields: proofFields(list),
    submit: t("continue"),
    action: async (values) => send("POST", "/v1/auth/passkeys/recovery-codes", await withProof(values, list)),
    afterwards: (answer) => showCodes(answer.recovery_codes).addEventListener("close", refreshAll),
  });

function passkeyRow(passkey, list) {
  const [path, warning] = [`/v1/auth/passkeys/${passkey.id}`, passkeyWarning(passkey)];
  const rename = () =>
    formDialog({
      title: t("passkey.rename.title", passkey),
      fields: [nameField(passkey.name)],
      submit: t("passkey.rename.do"),
      action: (values) => send("PATCH", path, values),
      afterwards: refreshAll,
    });
  const remove = () =>
    formDialog({
      title: t("passkey.delete.title", passkey),
      loses: deletionText(list),
      fields: proofFields(list),
      submit: t("passkey.delete.do"),
      action: async (values) => change("DELETE", path, await withProof(values, list), t("passkey.deleted", passkey)),
    });
  const menu = moreMenu(passkey.name, [
    { text: t("passkey.rename"), action: rename },
    { text: t("delete"), danger: true, action: remove },
  ]);
  return row(passkey.id, passkey.name, [...passkeyDetails(passkey), warning && h("b", {}, shape("attn"), " ", warning)], menu);
}

export function passkeysCard(list) {
  const obstacle = obstacleText(list);
  const add = !obstacle && button([icon("plus"), t("passkey.add")], () => addDialog(list, refreshAll));
  const lines = list.items.map((passkey) => passkeyRow(passkey, list));
  return card({ title: t("passkeys"), text: obstacle || t("passkeys.say"), buttons: add }, rows(lines));
}
