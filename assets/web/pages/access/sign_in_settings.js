// The settings for signing in: the length of a session, who needs a second factor, and the identity providers.
import { fact, replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { liveAnswer } from "../../components/live_answer.js";
import { writeButton } from "../../components/write_buttons.js";
import { loadTexts, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { settingsTab } from "../settings_frame.js";
import { providerList } from "./providers.js";

await loadTexts("access");

const ROLES = ["admin", "operator", "viewer"];

// The form has a checkbox for each role, and the request a list of them.
function change(settings) {
  const isRequired = (role) => settings.require_totp.includes(role);
  const checkbox = (role) => [role, { type: "boolean", default: isRequired(role), "x-form": { label: `totp-${role}` } }];
  function adjust({ session_length: length, ...changed }) {
    const roles = ROLES.filter((role) => changed[role] ?? isRequired(role));
    return {
      ...(length !== undefined && { session_length: length }),
      ...(Object.keys(changed).length > 0 && { require_totp: roles.length ? roles : ["none"] }),
    };
  }
  const overrides = { session_length: named("session-length", { default: settings.session_length }) };
  keyedDialog("SetSignInSettings", "sign-in-set", settings, {
    formOptions: { only: ["session_length", ...ROLES], overrides },
    extraFields: Object.fromEntries(ROLES.map(checkbox)),
    adjust,
    isReady: (values) => Object.keys(values).length > 0,
  });
}

function settingsSection() {
  const error = errorBox();
  const content = h("section", { class: "section" }, h("p", { class: "muted" }, t("loading")));
  function show(settings) {
    const button = writeButton(
      smallButton(t("vm-set"), () => change(settings)),
      "signin.change",
    );
    const roles = settings.require_totp.map((role) => t(`role.${role}`)).join(", ");
    error.clear();
    replaceKeepingFocus(content, [
      h("div", { class: "section-head with-button" }, h("h3", {}, t("access.rules")), button),
      h(
        "dl",
        { class: "facts pad" },
        fact(t("field.session-length"), settings.session_length),
        fact(t("factor"), roles ? t("access.required", { roles }) : t("access.optional")),
      ),
    ]);
  }
  const { end } = liveAnswer("/v1/auth/settings", ["sign_in_settings", "second_factor_role"], show, error.show);
  return { element: h("div", {}, error.box, content), end };
}

/** The page. */
export function signInSettingsPage() {
  const parts = [settingsSection(), ...(isAllowed("provider.read") ? [providerList()] : [])];
  const element = h("div", { class: "sections" }, ...parts.map((part) => part.element));
  return settingsTab("sign-in", () => [{ element, end: () => parts.forEach((part) => part.end()) }]);
}
