// The certificate of the cluster's CA, which browsers and programs need to trust the nodes.
import { fact } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { saveFile } from "../../components/save_file.js";
import { toast } from "../../components/toast.js";
import { get } from "../../http.js";
import { loadTexts, t } from "../../i18n.js";

await loadTexts("admin");

const PATH = "/v1/membership/authority";

export const downloadCa = () =>
  get(PATH).then(
    ({ certificate }) => saveFile("girginosvm-ca.crt", certificate),
    (problem) => toast(problem.message, "fault"),
  );

/** As browsers and OpenSSL show them. While the CA is being replaced, there are two certificates. */
function fingerprintsOf(pem) {
  async function fingerprint([, base64]) {
    const digest = await crypto.subtle.digest(
      "SHA-256",
      Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0)),
    );
    return [...new Uint8Array(digest)].map((byte) => byte.toString(16).padStart(2, "0").toUpperCase()).join(":");
  }
  return Promise.all([...pem.matchAll(/-----BEGIN CERTIFICATE-----([^-]+)/g)].map(fingerprint));
}

/** The section; it loads its content itself. */
export function caSection() {
  const element = h("section", { class: "section cluster-ca", hidden: true });
  const button = smallButton(t("pull"), downloadCa, { "aria-label": t("ca.download.long") });
  async function show({ certificate }) {
    const facts = (await fingerprintsOf(certificate)).map((text) =>
      fact(t("ca.fingerprint"), h("span", { class: "mono" }, text)),
    );
    element.append(
      h("div", { class: "section-head" }, h("h2", {}, t("ca.title")), h("span", { class: "end" }, button)),
      h("dl", { class: "facts pad" }, facts),
      h("p", { class: "muted small pad" }, t("ca.say")),
    );
    element.hidden = false;
  }
  get(PATH).then(show, () => {});
  return element;
}
