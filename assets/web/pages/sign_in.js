// The sign-in page.
import { h, svg } from "../components/dom.js";
import { errorBox } from "../components/forms/dialog.js";
import { signIn as begin } from "../http.js";
import { t } from "../i18n.js";

const FIRST_USER = "admin@local";
const FIRST_PASSWORD_FILE = "/var/lib/girginosvm/pki/first-password";

/** `done()` is called when the session has begun. */
export function signInPage(corner, done) {
  const error = errorBox();
  const name = h("input", {
    class: "input",
    name: "username",
    autocomplete: "username",
    required: true,
    spellcheck: "false",
    autocapitalize: "none",
  });
  const password = h("input", {
    class: "input",
    name: "password",
    type: "password",
    autocomplete: "current-password",
    required: true,
  });
  const newPassword = h("input", {
    class: "input",
    name: "new-password",
    type: "password",
    autocomplete: "new-password",
    minlength: "12",
  });
  const repeatedPassword = h("input", {
    class: "input",
    name: "repeat-password",
    type: "password",
    autocomplete: "new-password",
  });
  const newPasswordField = h(
    "div",
    { hidden: true },
    h("p", { class: "description" }, t("sign-in.choose")),
    h("label", { class: "sign-in-field" }, h("span", {}, t("sign-in.new")), newPassword),
    h("label", { class: "sign-in-field" }, h("span", {}, t("sign-in.repeat")), repeatedPassword),
  );
  const firstSignIn = h(
    "p",
    { class: "first-sign-in" },
    t("sign-in.first", { user: FIRST_USER }),
    " ",
    h("code", {}, FIRST_PASSWORD_FILE),
  );
  const button = h("button", { type: "submit", class: "btn primary" }, t("sign-in"));
  const form = h(
    "form",
    { "aria-labelledby": "h-in", novalidate: true, onsubmit: submit },
    h("p", { class: "brand" }, svg("svg", { "aria-hidden": "true" }, svg("use", { href: "#i-mark" })), "girginosvm"),
    h("h1", { id: "h-in" }, t("sign-in.title", { host: location.hostname })),
    h("p", { class: "description" }, t("sign-in.say")),
    error.box,
    h("label", { class: "sign-in-field" }, h("span", {}, t("sign-in.name")), name),
    h("label", { class: "sign-in-field" }, h("span", {}, t("sign-in.password")), password),
    newPasswordField,
    button,
    firstSignIn,
  );
  async function submit(event) {
    event.preventDefault();
    if (!newPasswordField.hidden && newPassword.value.length < newPassword.minLength) {
      error.show({ message: t("sign-in.short") });
      newPassword.focus();
      return;
    }
    if (!newPasswordField.hidden && newPassword.value !== repeatedPassword.value) {
      error.show({ message: t("sign-in.differ") });
      repeatedPassword.focus();
      return;
    }
    button.disabled = true;
    password.removeAttribute("aria-invalid");
    try {
      if (await begin(name.value.trim(), password.value, newPassword.value)) {
        error.clear();
        newPasswordField.hidden = false;
        firstSignIn.hidden = true;
        newPassword.focus();
      } else done();
    } catch (problem) {
      error.show(problem);
      if (!newPasswordField.hidden) {
        button.disabled = false;
        newPassword.focus();
        return;
      }
      password.setAttribute("aria-invalid", "true");
      password.value = "";
      password.focus();
    }
    button.disabled = false;
  }
  return h(
    "main",
    { class: "sign-in" },
    h("div", { class: "preferences" }, corner),
    form,
    h("footer", {}, h("p", {}, t("sign-in.foot"))),
  );
}
