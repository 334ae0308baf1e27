// The settings of the tenant portal: its address, its appearance, its certificate, and where it runs.
import { fact, replaceKeepingFocus, section } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { liveAnswer } from "../../components/live_answer.js";
import { stateMark } from "../../components/status.js";
import { dateTime, errorText, loadTexts, t } from "../../i18n.js";
import { orderCertificate } from "../cluster/order_certificate.js";
import { defaultQuotaSection } from "../usage/quota.js";
import { changeButton } from "../vm/vm_dialog.js";
import { customersTab } from "./customer_frame.js";
import * as dialogs from "./portal_dialogs.js";

await loadTexts("portal");

const TABLES = ["portal", "portal_certificate", "portal_acme", "portal_found", "strict_contracts", "center"];

const button = (key, open) => changeButton(t(key), "portal.change", open);

function factSection(title, buttons, ...facts) {
  const head = h("div", { class: "section-head with-button" }, h("h3", {}, title), h("div", { class: "btns" }, buttons));
  return h("section", { class: "section" }, head, h("dl", { class: "facts pad" }, facts));
}

function addressSection(portal) {
  const link = h("a", { class: "link", href: portal.public_url, target: "_blank", rel: "noopener" }, portal.public_url);
  return factSection(
    t("portal.address"),
    [
      button(portal.enabled ? "portal.move" : "portal-enable", () => dialogs.enable(portal)),
      portal.enabled ? button("portal-disable", dialogs.disable) : "",
    ],
    fact(t("portal.state"), t(portal.enabled ? "portal.on" : "portal.off")),
    fact(t("field.portal-url"), portal.enabled && link),
    portal.warnings.map(({ code }) => fact(t("portal.warning"), t(`portal.warning.${code}`))),
  );
}

function settingsSection(portal) {
  const valueOf = (text) => text || t("portal.unset");
  return factSection(
    t("portal.settings"),
    button("portal.change", () => dialogs.change(portal)),
    ["name", "colour", "support"].map((name) => fact(t(`portal.field.${name}`), valueOf(portal[name]))),
    fact(t("portal.logo"), t(portal.has_logo ? "portal.set" : "portal.unset")),
    fact(t("portal.field.trusted_proxies"), valueOf(portal.trusted_proxies.join(", "))),
  );
}

const contractsSection = (portal) =>
  factSection(
    t("portal.contracts"),
    button("portal-contracts", () => dialogs.changeContracts(portal)),
    fact(t("field.strict_contracts"), t(portal.strict_contracts ? "option.on" : "option.off"), t("hint.strict_contracts")),
  );

function orderFacts({ certificate, acme }) {
  const nextKey = certificate === "acme" && !acme.problem ? "certificate.renewal" : "certificate.attempt";
  const problem = acme.problem && errorText({ code: acme.problem_code, detail: acme.problem });
  return [
    fact(t("certificate.directory"), h("span", { class: "mono" }, acme.directory)),
    fact(t("certificate.order"), acme.is_ordering && t("certificate.ordering")),
    fact(t(nextKey), acme.next_order && dateTime(acme.next_order)),
    fact(t("certificate.problem"), problem && h("span", { class: "bad" }, problem)),
  ];
}

function certificateSection(portal) {
  return factSection(
    t("portal.certificate"),
    [
      button("certificate.acme", () => orderCertificate("portal", t("portal.acme.say"), portal.acme ?? {})),
      button("certificate.set", dialogs.setCertificate),
      portal.certificate !== "self-signed" || portal.acme ? button("certificate.rm", dialogs.removeCertificate) : "",
    ],
    fact(t("certificate.issuer"), portal.issuer || t("portal.self-signed")),
    fact(t("certificate.names"), portal.certificate_names.join(", ")),
    fact(t("certificate.until"), portal.valid_until && dateTime(portal.valid_until)),
    portal.acme ? orderFacts(portal) : [],
  );
}

function centerLine(center) {
  const state = center.state === "failed" ? "faulty" : center.state;
  const advice = center.problem && t("portal.advice");
  return line(center.name, [stateMark(state, t(`portal.center.${center.state}`))], [detail(center.bind, advice)]);
}

function settings() {
  const error = errorBox();
  const sections = h("div", {}, h("p", { class: "muted" }, t("loading")));
  function show(portal) {
    error.clear();
    const centers = portal.centers.length ? [section(t("portal.centers"), portal.centers.map(centerLine))] : [];
    const parts = [addressSection(portal), ...centers, settingsSection(portal), certificateSection(portal)];
    replaceKeepingFocus(sections, [...parts, contractsSection(portal)]);
  }
  const { end } = liveAnswer("/v1/portal", TABLES, show, error.show);
  return { element: h("div", { class: "loaded-list" }, error.box, sections), end };
}

/** The page. */
export const portalPage = () => customersTab("portal", () => [settings(), defaultQuotaSection()]);
