// The dialogs that enable, disable and change the tenant portal.
import { h } from "../../components/dom.js";
import { quote } from "../../components/forms/cli_and_rest.js";
import { confirm } from "../../components/forms/dialog.js";
import { checkbox, labelled, textInput } from "../../components/forms/fields.js";
import { KEY_FILE_TYPES, keyFileText } from "../../components/forms/file_text.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { toast } from "../../components/toast.js";
import { send } from "../../http.js";
import { t } from "../../i18n.js";

const PATH = "/v1/portal";
const TEXT_FIELDS = ["name", "colour", "support", "trusted_proxies"];
// Enough of a file for the node to say that it is too large.
const MAX_LOGO_BYTES = 256 * 1024;

const fileField = (label, name, accept) => labelled(label, h("input", { class: "input file", type: "file", name, accept }));

const dataUrlOf = (blob) =>
  new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(reader.result);
    reader.onerror = () => reject(reader.error);
    reader.readAsDataURL(blob);
  });

export function enable(portal) {
  const preset = portal.enabled ? { public_url: portal.public_url } : {};
  const formOptions = { overrides: { public_url: named("portal-url") }, preset };
  keyedDialog("EnablePortal", "portal-enable", {}, { formOptions });
}

export const disable = () => keyedDialog("DisablePortal", "portal-disable", {}, { danger: true });

export const removeCertificate = () =>
  keyedDialog("RemovePortalCertificate", "portal-certificate-rm", {}, { danger: true });

export const changeContracts = (portal) =>
  keyedDialog("ChangePortal", "portal-contracts", {}, {
    formOptions: { only: ["strict_contracts"], overrides: { strict_contracts: { default: portal.strict_contracts } } },
    isReady: (values) => "strict_contracts" in values,
  });

export function change(portal) {
  const present = { ...portal, trusted_proxies: portal.trusted_proxies.join(",") };
  const changedIn = (form) => TEXT_FIELDS.filter((name) => form.get(name) !== present[name]);
  const valueOf = (form, name) => (name === "trusted_proxies" ? form.get(name).split(/[\s,]+/) : form.get(name));
  const bodyOf = (form) => ({
    ...Object.fromEntries(changedIn(form).map((name) => [name, valueOf(form, name)])),
    ...(form.has("remove_logo") && { remove_logo: true }),
  });
  function equivalent(form) {
    const logo = form.get("logo").name;
    const words = [
      "girginosvm portal set",
      ...changedIn(form).map((name) => `--${name.replace("_", "-")} ${quote(form.get(name))}`),
      logo && `--logo ${quote(logo)}`,
      form.has("remove_logo") && "--remove-logo",
    ];
    const body = { ...bodyOf(form), ...(logo && { logo: "…" }) };
    return { line: words.filter(Boolean).join(" "), method: "PATCH", path: PATH, body };
  }
  confirm({
    title: t("portal.change.title"),
    button: t("portal.change.do"),
    equivalent,
    body: [
      h("p", {}, t("portal.change.say")),
      TEXT_FIELDS.map((name) => labelled(t(`portal.field.${name}`), textInput(name, { value: present[name] }))),
      fileField(t("portal.logo.file"), "logo", "image/png,image/jpeg,image/webp"),
      portal.has_logo ? checkbox(t("portal.logo.remove"), { name: "remove_logo" }) : "",
    ],
    async action(form) {
      const [body, logo] = [bodyOf(form), form.get("logo")];
      if (logo.name) body.logo = await dataUrlOf(logo.slice(0, MAX_LOGO_BYTES));
      if (!Object.keys(body).length) return;
      await send("PATCH", PATH, body);
      toast(t("portal.changed"));
    },
  });
}

export function setCertificate() {
  const path = `${PATH}/certificate`;
  const nameOf = (form, field) => quote(form.get(field).name || "FILE");
  confirm({
    title: t("certificate.set.title"),
    button: t("certificate.set.do"),
    equivalent: (form) => ({
      line: `girginosvm portal certificate set --cert ${nameOf(form, "cert")} --key ${nameOf(form, "key")}`,
      method: "POST",
      path,
      body: { cert: "…", key: "…" },
    }),
    body: [
      h("p", {}, t("certificate.set.say")),
      fileField(t("certificate.file"), "cert", KEY_FILE_TYPES),
      fileField(t("certificate.key"), "key", KEY_FILE_TYPES),
    ],
    async action(form) {
      const [cert, key] = await Promise.all([form.get("cert"), form.get("key")].map(keyFileText));
      const { warning } = await send("POST", path, { cert, key });
      toast(warning || t("portal.changed"), warning ? "attn" : "ok");
    },
  });
}
