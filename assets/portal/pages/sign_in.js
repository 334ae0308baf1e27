// The pages before the portal: sign-in by password, link or passkey, the second factor, and setting that up.
import { brandMark, supportLine } from "../brand.js";
import { h } from "../components/dom.js";
import { choices, fieldProblem, form, passwordField, submitButton, textField } from "../components/form.js";
import { errorBox } from "../components/forms/modal.js";
import { languageAndTheme } from "../components/frame/appearance.js";
import { button } from "../components/parts.js";
import { statusNote } from "../components/status_note.js";
import { currentUser, get, loadUser, send, signOut } from "../http.js";
import { t } from "../i18n.js";
import { showProblem } from "../operations.js";
import { passkeysIn, sign } from "../passkeys.js";
import { to } from "../router.js";
import { addDialog, NO_PASSKEYS } from "./account/passkeys.js";
import { checkRepetition, newPasswordFields } from "./account/password.js";
import { appCodeField, secondFactorSteps } from "./account/second_factor.js";

// {kind, secret} of the link that was opened and is not used yet.
let link = null;

/** Take the secret of a link out of the address, so that it is neither in the history nor in a bookmark. */
export function takeLink([kind, secret]) {
  if (!["sign-in", "invitation", "reset"].includes(kind)) return;
  link = secret ? { kind, secret } : null;
  history.replaceState(null, "", to("vms"));
}

/** Whether a link has to be used first. It may be for another user than the one who is signed in. */
export const isLinkOpen = () => link !== null;

/** Returns {element, show(title, ...content)}. */
function entrance() {
  const box = h("div", { class: "card" });
  const element = h(
    "main",
    { class: "entrance" },
    h("div", { class: "tools" }, languageAndTheme()),
    h("p", { class: "brand" }, brandMark()),
    box,
    supportLine(),
  );
  function show(title, ...content) {
    box.replaceChildren(h("h1", {}, title), ...content.filter(Boolean));
    box.querySelector("input")?.setAttribute("autofocus", "");
    box.querySelector("input")?.focus();
  }
  return { element, show };
}

/** A button that calls `use()`, and the box that shows what that throws. */
function passkeyButton(use, style = "") {
  const error = errorBox();
  async function run() {
    if (control.ariaBusy) return;
    control.ariaBusy = "true";
    error.clear();
    await use().catch(error.show);
    control.ariaBusy = null;
  }
  const control = button(t("sign-in.passkey"), run, style);
  return [control, error.box];
}

/** `enter()` is called when a user has signed in. `notice`: why the page is shown. */
export function signInPage(enter, notice) {
  const { element, show } = entrance();
  const backButton = () => button(t("sign-in.back"), () => askPassword(), "quiet");

  /** Send what is known so far, and ask for what the server still needs. */
  async function attempt(path, values) {
    try {
      const { vm } = await send("POST", path, values);
      await loadUser();
      link = null;
      if (vm) history.replaceState(null, "", to("vms", vm));
      enter();
    } catch (problem) {
      if (problem.code === "code-required" && problem.faults.length) askPasskey(path, values, passkeysIn(problem));
      else if (problem.code === "code-required") askCode(path, values, false);
      else if (problem.code === "customer-required") askCustomer(path, values, problem.faults);
      else if (problem.code === "link-invalid") askPassword(t(`link.${link.kind}.invalid`));
      else throw problem;
    }
  }

  function askPassword(why = "") {
    link = null;
    show(
      t("sign-in"),
      why && h("div", { role: "alert" }, statusNote("attn", why)),
      currentUser() && button(t("sign-in.stay", currentUser()), () => enter()),
      form(
        (values) => attempt("/v1/auth/login", values),
        textField(t("email"), "email", { inputmode: "email", autocomplete: "username" }),
        passwordField(t("password"), "password", "current"),
        submitButton(t("sign-in")),
      ),
      ...passkeyButton(async () => attempt("/v1/auth/passkeys/login", { assertion: await sign([], true) })),
      button(t("sign-in.forgot"), () => askAddress().catch(showProblem), "quiet"),
    );
  }

  async function askAddress() {
    const { available } = await get("/v1/auth/reset");
    async function request({ email }) {
      await send("POST", "/v1/auth/reset", { email });
      show(t("reset.sent"), h("p", { role: "status" }, t("reset.sent.say", { email })), h("p", {}, t("reset.sent.else")), backButton());
    }
    const emailField = textField(t("email"), "email", { inputmode: "email", autocomplete: "username" });
    show(
      t("sign-in.forgot"),
      h("p", {}, t(available ? "reset.say" : "sign-in.forgot.say")),
      available && form(request, emailField, submitButton(t("reset.do"))),
      backButton(),
    );
  }

  function askPasskey(path, values, passkeys) {
    const [control, error] = passkeyButton(async () => attempt(path, { ...values, assertion: await sign(passkeys, false) }), "primary");
    const codeField = textField(t("factor.any-code"), "code", { autocomplete: "one-time-code" });
    const codeForm = form(({ code }) => attempt(path, { ...values, code }), codeField, submitButton(t("sign-in")));
    const useCode = button(t("sign-in.use-code"), () => show(t("sign-in.code"), codeForm, backButton()), "quiet");
    show(t("identity.title"), control, error, useCode, backButton());
    control.focus();
  }

  function askCode(path, values, isRecovery) {
    const codeField = isRecovery ? textField(t("recovery-code"), "code", {}, t("recovery-code.say")) : appCodeField();
    show(
      t("sign-in.code"),
      form(({ code }) => attempt(path, { ...values, code }), codeField, submitButton(t("sign-in"))),
      button(t(isRecovery ? "sign-in.use-app" : "sign-in.use-recovery"), () => askCode(path, values, !isRecovery), "quiet"),
      backButton(),
    );
  }

  function askCustomer(path, values, faults) {
    const options = faults.map(({ detail }) => ({ value: detail, title: detail }));
    const choose = ({ customer }) => attempt(path, { ...values, customer });
    show(t("sign-in"), form(choose, choices(t("sign-in.customer"), "customer", options), submitButton(t("continue"))), backButton());
  }

  function askNewPassword({ secret }) {
    function accept(values) {
      checkRepetition(values);
      return attempt("/v1/auth/link", { secret, password: values.new }).catch((problem) => {
        throw problem.code === "password-weak" ? fieldProblem("new", problem.message) : problem;
      });
    }
    show(t("invitation"), h("p", {}, t("invitation.say")), form(accept, newPasswordFields(), submitButton(t("invitation.do"))));
  }

  function useLink({ secret }) {
    const useForm = form(() => attempt("/v1/auth/link", { secret }), submitButton(t("continue")));
    show(t("sign-in"), useForm);
    queueMicrotask(() => useForm.requestSubmit());
  }

  if (!link) askPassword(notice);
  else if (link.kind === "sign-in") useLink(link);
  else askNewPassword(link);
  return element;
}

/** The page for a user who has to set up a second factor first. `enter()` is called afterwards. */
export function requiredFactorPage(enter) {
  const { element, show } = entrance();
  const leave = button(t("sign-out"), () => signOut().catch(showProblem), "quiet");
  const passkey = button(t("passkey.instead"), () => addDialog(NO_PASSKEYS, () => loadUser().then(() => enter(), showProblem)));
  show(t("factor.set-up.title"), h("p", {}, t("factor.required")), secondFactorSteps(NO_PASSKEYS, () => enter(), passkey), leave);
  return element;
}
