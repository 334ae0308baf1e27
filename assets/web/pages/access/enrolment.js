// Setting up a second factor: the QR code, and the steps with which the sign-in page asks for a required one.
import { h, icon } from "../../components/dom.js";
import { labelled, textInput } from "../../components/forms/fields.js";
import { errorBox } from "../../components/forms/modal.js";
import { copy } from "../../components/secret_dialog.js";
import { sendAs } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";
import { addPasskey } from "../../passkeys.js";

await loadTexts("access");

/** The field `code` for the six digits of the app. */
const codeField = () =>
  labelled(t("factor.code"), textInput("code", { autocomplete: "one-time-code", inputmode: "numeric" }));

/** What the app needs, as a QR code and as text, and the field for its first code. */
export const scanStep = ({ secret, qr_code: image }) => [
  h("p", {}, t("factor.scan")),
  h("img", { class: "qr-code", src: image, alt: t("factor.qr") }),
  h("p", { class: "muted small" }, t("factor.type-key")),
  h("pre", { class: "secret" }, secret.replace(/.{4}(?=.)/g, "$& ")),
  codeField(),
];

const submitButton = (text) => h("button", { type: "submit", class: "btn primary" }, text);

/** Show a step in place of `old`. `action(values)` is called when it is sent; the step shows what it throws. */
function showStep(old, title, body, action) {
  const error = errorBox();
  const heading = h("h1", { id: "h-in", tabindex: "-1" }, title);
  const step = h("form", { class: "enrolment", "aria-labelledby": "h-in", onsubmit: submit }, heading, error.box, body);
  async function submit(event) {
    event.preventDefault();
    const [button, values] = [event.submitter, new FormData(step, event.submitter)];
    button.disabled = true;
    try {
      await action(values);
    } catch (problem) {
      error.show(problem);
      step.querySelector("input")?.select();
    }
    button.disabled = false;
  }
  old.replaceWith(step);
  (step.querySelector("input") ?? heading).focus({ preventScroll: true });
  return step;
}

/**
 * Replace the sign-in `form` by the steps that set up a second factor for the session of `token`. `done()` is called
 * once the recovery codes are saved.
 */
export async function enrol(form, token, password, done) {
  const post = (path, body) => sendAs(token, path, body);
  const secret = await post("/v1/auth/totp", { password });
  const passkey = h("button", { type: "submit", class: "btn", name: "passkey", value: "1" }, t("passkey.instead"));
  const cancel = h("button", { type: "button", class: "btn quiet", onclick: () => location.reload() }, t("cancel"));
  const body = [h("p", {}, t("factor.required")), scanStep(secret), submitButton(t("factor.turn-on")), passkey, cancel];
  const scan = showStep(form, t("factor.set-up.title"), body, async (values) => {
    const answer = await (values.has("passkey")
      ? addPasskey({ name: t("passkey.first-name"), password }, post)
      : post("/v1/auth/totp/confirm", { code: values.get("code") }));
    const codes = answer.recovery_codes.join("\n");
    const saving = [
      h("p", {}, t("passkey.keep-codes")),
      h("pre", { class: "secret" }, codes),
      h("button", { type: "button", class: "btn", onclick: () => copy(codes) }, icon("copy"), t("copy")),
      submitButton(t("factor.kept")),
    ];
    showStep(scan, t("factor.codes"), saving, done);
  });
}
