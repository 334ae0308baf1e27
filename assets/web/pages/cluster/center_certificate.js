// The certificate that the centers show to browsers: its source, until when it is valid, and the ways to get one.
import { fact } from "../../components/detail_panel.js";
import { h, icon } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { KEY_FILE_TYPES, keyFileText } from "../../components/forms/file_text.js";
import { menu } from "../../components/menu.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get, send } from "../../http.js";
import { dateTime, errorText, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { watchStream } from "../../store.js";
import { orderCertificate } from "./order_certificate.js";

const PATH = "/v1/center/certificate";
const TABLES = ["center", "center_certificate", "center_acme"];

/**
 * {element, show(hasCenters), end()}. The section loads its content itself, and then calls `onLoad`. It is hidden while
 * no center could use a certificate; `show` draws it.
 */
export function centerCertificateSection(onLoad) {
  const element = h("section", { class: "section center-certificate", hidden: true });
  let state = null;
  let drawn = "";
  const load = () =>
    get(PATH).then(
      ({ applied_index: _, ...newState }) => {
        state = newState;
        onLoad();
      },
      () => {}, // the status banner shows that the connection is lost
    );
  load();
  const end = watchStream((type, data) => {
    if (type === "connection" || data.tables.some((table) => TABLES.includes(table))) load();
  });
  return {
    element,
    show(hasCenters) {
      element.hidden = !state || !(hasCenters || state.source !== "cluster" || state.directory);
      const fingerprint = element.hidden ? "" : JSON.stringify(state);
      if (fingerprint === drawn) return; // an open menu stays open
      drawn = fingerprint;
      element.replaceChildren(...(element.hidden ? [] : content(state)));
    },
    end,
  };
}

function content(state) {
  const isOrdering = Boolean(state.directory) && !state.next_order;
  const problem = state.problem && errorText({ code: state.problem_code, detail: state.problem });
  const help = { class: "link", href: `/problems/${state.problem_code}`, target: "_blank", rel: "noopener" };
  const nextKey = state.source === "acme" && !state.problem ? "certificate.renewal" : "certificate.attempt";
  return [
    h("div", { class: "section-head" }, h("h2", {}, t("certificate.title")), actions(state)),
    h(
      "dl",
      { class: "facts pad" },
      fact(t("certificate.source"), t(`issued.${state.source}`)),
      fact(t("certificate.names"), state.names.join(", ")),
      fact(t("certificate.issuer"), state.issuer),
      state.valid_until && fact(t("certificate.until"), dateTime(state.valid_until), time(state.valid_until)),
      fact(t("certificate.uncovered"), state.uncovered.join(", ")),
      fact(t("certificate.directory"), state.directory && h("span", { class: "mono" }, state.directory)),
      isOrdering && fact(t("certificate.order"), t("certificate.ordering")),
      state.next_order && fact(t(nextKey), dateTime(state.next_order), time(state.next_order)),
      problem &&
        fact(t("certificate.problem"), [
          h("span", { class: "bad" }, problem),
          " ",
          state.problem_code && h("a", help, t("documentation.more")),
        ]),
    ),
  ];
}

function actions(state) {
  if (!isAllowed("center.certificate")) return "";
  const label = t("certificate.change");
  const button = writeButton(h("button", { type: "button", class: "btn compact" }, label, icon("down")));
  const items = [
    { text: t("certificate.set"), icon: "key", action: setFromFiles },
    { text: t("certificate.acme"), icon: "reboot", action: () => orderCertificate("center", t("certificate.acme.say"), state) },
  ];
  if (state.source !== "cluster" || state.directory)
    items.push({ text: t("certificate.rm"), icon: "x", danger: true, action: removeCertificate });
  return h("span", { class: "end" }, menu(button, label, items));
}

const fileField = (key, name) =>
  h(
    "label",
    { class: "field" },
    h("span", {}, t(key)),
    h("input", { class: "input file", type: "file", name, accept: KEY_FILE_TYPES }),
  );

function setFromFiles() {
  const nameOf = (form, field) => form.get(field)?.name || "FILE";
  confirm({
    title: t("certificate.set.title"),
    button: t("certificate.set.do"),
    equivalent: (form) => ({
      line: `girginosvm cluster certificate set --cert ${nameOf(form, "cert")} --key ${nameOf(form, "key")}`,
      method: "POST",
      path: PATH,
      body: { cert: "…", key: "…" },
    }),
    body: [
      h("p", {}, t("certificate.set.say")),
      fileField("certificate.file", "cert"),
      fileField("certificate.key", "key"),
    ],
    async action(form) {
      const [cert, key] = await Promise.all([form.get("cert"), form.get("key")].map(keyFileText));
      const { warning } = await send("POST", PATH, { cert, key });
      toast(warning || t("said.certificate"), warning ? "attn" : "ok");
    },
  });
}

function removeCertificate() {
  confirm({
    title: t("certificate.rm.title"),
    danger: true,
    button: t("certificate.rm.do"),
    equivalent: { line: "girginosvm cluster certificate delete --yes", method: "DELETE", path: PATH, body: {} },
    body: [h("p", {}, t("certificate.rm.say"))],
    async action() {
      await send("DELETE", PATH);
      toast(t("said.certificate.removed"));
    },
  });
}
