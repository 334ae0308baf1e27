// Setting up and removing one's own second factor.
import { h, icon } from "../../components/dom.js";
import { form, formDialog, submitButton, textField } from "../../components/form.js";
import { dialog } from "../../components/forms/modal.js";
import { button, copy, copyable } from "../../components/parts.js";
import { loadUser, send } from "../../http.js";
import { t } from "../../i18n.js";
import { refreshAll } from "../../live.js";
import { change, showProblem } from "../../operations.js";
import { withProof } from "../../passkeys.js";
import { proofFields } from "./passkeys.js";
import { currentPasswordField } from "./password.js";

/** The field for the code of an authenticator app. */
export const appCodeField = () =>
  textField(t("factor.code"), "code", { inputmode: "numeric", autocomplete: "one-time-code" }, t("factor.code.say"));

/**
 * An element that leads through password, QR code and recovery codes, and then calls `done()`. `list`: the answer about
 * the user's passkeys. `alternative` stands below the first step.
 */
export function secondFactorSteps(list, done, alternative = "") {
  const element = h("div", { class: "steps" });
  function show(...content) {
    element.replaceChildren(...content);
    element.querySelector("input, button.primary").focus({ preventScroll: true });
  }

  async function begin(values) {
    const { secret, uri, qr } = await send("POST", "/v1/auth/totp", await withProof(values, list));
    show(
      h("p", {}, t("factor.scan")),
      h("img", { class: "qr", src: qr, alt: t("factor.qr") }),
      h("p", {}, h("a", { class: "link", href: uri }, t("factor.open-app"))),
      h("p", {}, t("factor.type-key"), " ", copyable(secret)),
      form(confirm, appCodeField(), submitButton(t("continue"))),
    );
  }

  async function confirm(values) {
    const codes = (await send("POST", "/v1/auth/totp/confirm", values)).recovery_codes.join("\n");
    show(
      h("p", {}, t("factor.keep-codes")),
      h("pre", { class: "secret" }, codes),
      button([icon("copy"), t("copy")], () => copy(codes)),
      button(t("factor.kept"), () => loadUser().then(done, showProblem), "primary"),
    );
  }

  show(h("p", {}, t("factor.needs-app")), form(begin, proofFields(list), submitButton(t("continue"))), alternative);
  return element;
}

export function setUpDialog(list) {
  const box = dialog(t("factor.set-up.title"), secondFactorSteps(list, () => box.close()), [button(t("close"), () => box.close())]);
  box.addEventListener("close", refreshAll);
}

export const removeDialog = (hasPasskeys) =>
  formDialog({
    title: t(hasPasskeys ? "factor.app.remove.title" : "factor.remove.title"),
    loses: t(hasPasskeys ? "factor.app.remove.loses" : "factor.remove.loses"),
    fields: [currentPasswordField("password"), textField(t("factor.any-code"), "code", { autocomplete: "one-time-code" })],
    submit: t("remove.do"),
    action: (values) => change("POST", "/v1/auth/totp/disable", values, t(hasPasskeys ? "factor.app.removed" : "factor.removed")),
  });
