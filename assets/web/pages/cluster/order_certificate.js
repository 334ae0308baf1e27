// The dialog that orders a certificate by ACME, for the centers or for the tenant portal.
import { h } from "../../components/dom.js";
import { withoutSecrets } from "../../components/forms/cli_and_rest.js";
import { confirm } from "../../components/forms/dialog.js";
import { operationToast } from "../../components/operation_toast.js";
import { send } from "../../http.js";
import { t } from "../../i18n.js";

/** `holder`: "center" or "portal". `text` explains the order, and the last argument has the values of the last one. */
export function orderCertificate(holder, text, { email = "", directory = "" }) {
  const path = { center: "/v1/center/certificate/acme", portal: "/v1/portal/certificate/acme" }[holder];
  const requestBody = (form) => ({
    email: form.get("email"),
    ...(form.get("directory") ? { directory: form.get("directory") } : {}),
    agree_tos: form.has("agree"),
    ...(form.get("eab_kid") ? { eab_kid: form.get("eab_kid"), eab_hmac_key: form.get("eab_hmac_key") } : {}),
  });
  const shownBody = (form) => withoutSecrets(requestBody(form), { eab_hmac_key: { isSecret: true } });
  const line = ({ email: address, directory: url, agree_tos: agrees, eab_kid: kid }) =>
    [
      `girginosvm ${holder === "center" ? "cluster" : holder} certificate set --acme`,
      address && `--email ${address}`,
      url && `--directory ${url}`,
      agrees && "--agree-tos",
      kid && `--eab-kid ${kid} --eab-hmac-key-file FILE`,
    ]
      .filter(Boolean)
      .join(" ");
  const field = (key, name, value, type) =>
    h(
      "label",
      { class: "field" },
      h("span", {}, t(key)),
      h("input", { class: "input", type, name, value, autocomplete: "off", spellcheck: "false" }),
    );
  confirm({
    title: t("certificate.acme.title"),
    button: t("certificate.acme.do"),
    equivalent: (form) => ({ line: line(requestBody(form)), method: "POST", path, body: shownBody(form) }),
    body: [
      h("p", {}, text),
      field("field.email", "email", email, "email"),
      field("certificate.acme.directory", "directory", directory, "url"),
      field("certificate.eab-kid", "eab_kid", "", "text"),
      field("certificate.eab-key", "eab_hmac_key", "", "password"),
      h(
        "label",
        { class: "checkbox" },
        h("input", { type: "checkbox", name: "agree" }),
        h("span", {}, t("certificate.acme.agree")),
      ),
    ],
    async action(form) {
      const { operation } = await send("POST", path, requestBody(form));
      operationToast(operation, t("said.certificate.ordered"));
    },
  });
}
