// The user's own passkeys in the settings. `list` is the answer of GET /v1/auth/passkeys.
import { h, shape } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { labelled, smallButton, textInput } from "../../components/forms/fields.js";
import { detail, line, moreMenu } from "../../components/lists/entry_lines.js";
import { secretDialog } from "../../components/secret_dialog.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { send } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import {
  addAction,
  canSign,
  deletionText,
  hasFactor,
  obstacleText,
  passkeyDetails,
  passkeyWarning,
  withProof,
} from "../../passkeys.js";

await loadTexts("access");

const nameField = (value = "") => labelled(t("passkey.name"), textInput("name", { value, maxlength: "63" }));

/** A dialog that calls `action(values)`. `next(answer)` is called when it has closed. */
export function ask(action, next, options) {
  let answer = null;
  const { box } = confirm({
    ...options,
    action: async (form) => (answer = await action(Object.fromEntries(form))),
    afterwards: () => next(answer),
  });
  box.querySelector("input").focus({ preventScroll: true });
}

function proofFields(list) {
  const codeLabel = t(list.has_app ? "factor.any-code" : "passkey.recovery-code");
  return [
    labelled(t("password.current"), textInput("password", { type: "password", autocomplete: "current-password" })),
    hasFactor(list) && labelled(codeLabel, textInput("code", { autocomplete: "one-time-code" })),
    canSign(list) && h("p", { class: "muted small pad" }, t("passkey.proof")),
  ];
}

/** Like `ask`, for a change that needs again what a sign-in needs. */
export function askWithProof(list, action, next, options) {
  const body = [options.body, ...proofFields(list)];
  ask(async (values) => action(await withProof(values, list)), next, { ...options, body });
}

function add(list, changed) {
  function done({ name, recovery_codes: codes }) {
    changed();
    if (codes.length) secretDialog(t("factor.codes"), t("passkey.keep-codes"), codes.join("\n"));
    else toast(t("passkey.added", { name }));
  }
  ask(addAction(list), done, {
    title: t("passkey.add.title"),
    button: t("passkey.add.do"),
    body: [h("p", {}, t(hasFactor(list) ? "passkey.add.say" : "passkey.add.first")), nameField(), ...proofFields(list)],
  });
}

const rename = (passkey, changed) =>
  ask((values) => send("PATCH", `/v1/auth/passkeys/${passkey.id}`, values), changed, {
    title: t("passkey.rename.title", passkey),
    button: t("passkey.rename.do"),
    body: nameField(passkey.name),
  });

function remove(passkey, list, changed) {
  function done() {
    toast(t("passkey.deleted", passkey));
    changed();
  }
  askWithProof(list, (values) => send("DELETE", `/v1/auth/passkeys/${passkey.id}`, values), done, {
    title: t("passkey.delete.title", passkey),
    button: t("passkey.delete.do"),
    danger: true,
    body: h("p", {}, deletionText(list)),
  });
}

function passkeyLine(passkey, list, changed) {
  const warning = passkeyWarning(passkey);
  return line(
    passkey.name,
    [],
    [detail(...passkeyDetails(passkey)), warning && h("p", { class: "passkey-warning" }, shape("attn"), warning)],
    moreMenu(passkey.name, [
      ["passkey.rename", "", () => rename(passkey, changed)],
      ["delete", "", () => remove(passkey, list, changed), true],
    ]),
  );
}

/** The section with the list. `changed()` is called after each change. */
export function passkeysSection(list, changed) {
  const obstacle = obstacleText(list);
  const button = !obstacle && writeButton(smallButton(t("passkey.add"), () => add(list, changed)));
  const lines = list.items.map((passkey) => passkeyLine(passkey, list, changed));
  return h(
    "section",
    { class: "section" },
    h("div", { class: "section-head with-button" }, h("h2", {}, t("passkeys")), button),
    lines.length > 0 && h("ul", { class: "lines" }, lines),
    h("p", { class: "muted small pad" }, obstacle || t("passkeys.say"), !list.origins.length && ` ${t("passkeys.name-center")}`),
  );
}
