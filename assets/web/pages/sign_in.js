// The sign-in page. It takes a passkey, or name and password. Then it may ask for a code or a passkey, for a new
// password, and for the set-up of a second factor.
import { h, svg } from "../components/dom.js";
import { errorBox } from "../components/forms/dialog.js";
import { beginSession, get, send, sendAs } from "../http.js";
import { t } from "../i18n.js";
import { leaveForProvider, sessionFromProvider } from "./access/provider_redirect.js";

const FIRST_USER = "admin@local";
const FIRST_PASSWORD_FILE = "/var/lib/girginosvm/pki/first-password";
const NO_CORRECTION = { spellcheck: "false", autocapitalize: "none" };

const input = (name, autocomplete, attributes) => h("input", { class: "input", name, autocomplete, ...attributes });
const field = (label, control) => h("label", { class: "sign-in-field" }, h("span", {}, label), control);
const laterStep = (text, ...fields) => h("div", { hidden: true }, h("p", { class: "description" }, text), fields);

/** The page. It ends with the event `signed-in`. */
export function signInPage(corner) {
  const error = errorBox();
  const name = input("username", "username", { required: true, oninput: startAgain, ...NO_CORRECTION });
  const password = input("password", "current-password", { type: "password", required: true, oninput: startAgain });
  const code = input("code", "one-time-code", NO_CORRECTION);
  const newPassword = input("new-password", "new-password", { type: "password", minlength: "12" });
  const repeatedPassword = input("repeat-password", "new-password", { type: "password" });
  const nameField = field(t("sign-in.name"), name);
  const codeStep = laterStep(t("sign-in.code.say"), field(t("sign-in.code"), code));
  const newPasswordStep = laterStep(
    t("sign-in.choose"),
    field(t("sign-in.new"), newPassword),
    field(t("sign-in.repeat"), repeatedPassword),
  );
  const firstSignIn = h(
    "p",
    { class: "first-sign-in" },
    t("sign-in.first", { user: FIRST_USER }),
    " ",
    h("code", {}, FIRST_PASSWORD_FILE),
  );
  const button = h("button", { type: "submit", class: "btn primary" }, t("sign-in"));
  const passkeyButton = h("button", { type: "button", class: "btn", onclick: usePasskey }, t("sign-in.passkey"));
  const providerButtons = h("div", { class: "providers" }, passkeyButton);
  const preferences = h("div", { class: "preferences" }, corner);
  const form = h(
    "form",
    { "aria-labelledby": "h-in", novalidate: true, onsubmit: submit },
    h("p", { class: "brand" }, svg("svg", { "aria-hidden": "true" }, svg("use", { href: "#i-mark" })), "girginosvm"),
    h("h1", { id: "h-in" }, t("sign-in.title", { host: location.hostname })),
    h("p", { class: "description" }, t("sign-in.say")),
    error.box,
    nameField,
    field(t("sign-in.password"), password),
    codeStep,
    newPasswordStep,
    button,
    providerButtons,
    firstSignIn,
  );
  // A session that needs a further step before it begins. It is kept, since a code opens only one.
  let opened = null;
  // The problem `code-required`, once the password is known to be correct. It lists the passkeys of the user.
  let needsFactor = null;

  function startAgain() {
    opened = needsFactor = null;
    passkeyButton.hidden = false;
    code.value = "";
    codeStep.hidden = newPasswordStep.hidden = true;
  }

  function ask(step) {
    error.clear();
    step.hidden = false;
    passkeyButton.hidden = step !== codeStep || !needsFactor.faults.length;
    firstSignIn.hidden = true;
    step.querySelector("input").focus();
  }

  function refuse(control, problem) {
    error.show(problem);
    control.focus();
  }

  async function proceed(assertion) {
    opened ??= await send("POST", "/v1/auth/login", {
      email: name.value.trim(),
      password: password.value,
      ...(code.value && { code: code.value }),
      assertion,
    });
    codeStep.hidden = true;
    if (opened.must_change_password) {
      if (newPasswordStep.hidden) return ask(newPasswordStep);
      if (newPassword.value.length < newPassword.minLength) return refuse(newPassword, { message: t("sign-in.short") });
      if (newPassword.value !== repeatedPassword.value)
        return refuse(repeatedPassword, { message: t("sign-in.differ") });
      opened = await sendAs(opened.token, "/v1/auth/password", { current: password.value, new: newPassword.value });
      password.value = newPassword.value;
      newPasswordStep.hidden = true;
    }
    if (!opened.must_enable_second_factor) return beginSession(opened);
    const { enrol } = await import("./access/enrolment.js");
    await enrol(form, opened.token, password.value, () => beginSession(opened));
    preferences.remove(); // another language would draw the page again, and lose the recovery codes
  }

  async function usePasskey() {
    passkeyButton.disabled = true;
    error.clear();
    try {
      const { passkeysIn, sign } = await import("../passkeys.js");
      if (needsFactor) await proceed(await sign(passkeysIn(needsFactor), false));
      else beginSession(await send("POST", "/v1/auth/passkeys/login", { assertion: await sign([], true) }));
    } catch (problem) {
      error.show(problem);
    }
    passkeyButton.disabled = false;
  }

  function askFactor(problem) {
    needsFactor = problem;
    codeStep.firstChild.textContent = t(problem.faults.length ? "sign-in.passkey.say" : "sign-in.code.say");
    ask(codeStep);
    if (problem.faults.length) passkeyButton.focus();
  }

  function showProblem(problem) {
    if (problem.code === "code-required") return askFactor(problem);
    if (opened && problem.status === 401) startAgain();
    if (!newPasswordStep.hidden) return refuse(newPassword, problem);
    const wrong = codeStep.hidden || problem.code === "sign-in-failed" ? password : code;
    wrong.setAttribute("aria-invalid", "true");
    wrong.value = "";
    refuse(wrong, problem);
  }

  async function submit(event) {
    event.preventDefault();
    button.disabled = true;
    for (const control of [password, code]) control.removeAttribute("aria-invalid");
    await proceed().catch(showProblem);
    button.disabled = false;
  }

  function offer({ items: providers }) {
    const buttonOf = ({ name, label }) =>
      h(
        "button",
        { type: "button", class: "btn", onclick: () => leaveForProvider(name).catch(error.show) },
        t("sign-in.with", { label }),
      );
    providerButtons.append(...providers.filter(({ kind }) => kind === "oidc").map(buttonOf));
    if (providers.some(({ kind }) => kind === "ldap")) nameField.firstChild.textContent = t("sign-in.any-name");
    if (providers.length) firstSignIn.hidden = true;
  }

  get("/v1/auth/providers").then(offer, () => {}); // local users sign in without it
  sessionFromProvider().then((session) => session && beginSession(session), error.show);
  return h("main", { class: "sign-in" }, preferences, form, h("footer", {}, h("p", {}, t("sign-in.foot"))));
}
