// The memory that each node keeps free for failovers, and the dialog that chooses for which failure.
import { h, icon, shape } from "../../components/dom.js";
import { confirm } from "../../components/forms/dialog.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { send } from "../../http.js";
import { bytes, t } from "../../i18n.js";
import { to } from "../../router.js";
import { loadState, reloadSoon, rowsOf, watch } from "../../store.js";
import { failoverTab } from "./failover_header.js";
import { outageAddress, outageName } from "./outages.js";

const PATH = "/v1/ha/reserve";
const SCOPES = ["node", "domain", "none"];

const reserves = () => [...rowsOf("reserves").values()];

function changeScope() {
  const options = SCOPES.map((scope) => h("option", { value: scope }, t(`failover.scope.${scope}`)));
  const choice = h("select", { class: "input", name: "scope" }, options);
  choice.value = reserves()[0].scope;
  const label = h("span", {}, t("memory-reserve.scope"));
  confirm({
    title: t("failover.tab.memory"),
    button: t("memory-reserve.do"),
    body: [
      h("p", {}, t("memory-reserve.say")),
      h("label", { class: "field" }, label, h("span", { class: "select" }, choice, icon("down"))),
    ],
    equivalent: () => ({
      line: `girginosvm ha reserve set ${choice.value}`,
      method: "POST",
      path: PATH,
      body: { scope: choice.value },
    }),
    async action() {
      await send("POST", PATH, { scope: choice.value });
      reloadSoon("reserves", 0);
      toast(t("memory-reserve.done"), "ok");
    },
  });
}

function nodeLine(row) {
  const [kind, name] = row.reserved_for.split(" ");
  const reserved = row.reserved_bytes ? t("memory-reserve.size", { size: bytes(row.reserved_bytes) }) : t("memory-reserve.nothing");
  const rest = row.missing_bytes
    ? t("memory-reserve.missing", { size: bytes(row.missing_bytes) })
    : t("memory-reserve.free", { size: bytes(row.free_bytes) });
  const drill = name && t("failover.if", { node: outageName({ kind, name }) });
  return h(
    "li",
    { "data-node": row.node },
    shape(row.missing_bytes ? "attn" : "ok"),
    h(
      "div",
      {},
      h("p", {}, h("a", { class: "strong", href: to("nodes", row.node) }, row.node), ` · ${reserved}, ${rest}`),
      drill && h("p", {}, h("a", { class: "link", href: outageAddress({ kind, name }) }, drill)),
    ),
  );
}

function content() {
  const { loaded, problem } = loadState("reserves");
  if (problem) return h("p", { class: "err" }, problem.message);
  if (!loaded || !reserves().length) return h("p", { class: "secondary" }, t("loading"));
  const button = h("button", { type: "button", class: "btn compact", onclick: changeScope }, t("memory-reserve.change"));
  return h(
    "section",
    { class: "section reserves" },
    h(
      "div",
      { class: "section-head" },
      h("h2", {}, t(`failover.scope.${reserves()[0].scope}.title`)),
      h("div", { class: "end" }, writeButton(button, "ha.arm")),
    ),
    h("ul", { class: "attention-list" }, reserves().map(nodeLine)),
    h("p", { class: "muted small pad" }, t("memory-reserve.say")),
  );
}

/** The page. */
export function reservedMemoryPage() {
  const page = failoverTab("memory", content);
  const stops = [page.end, watch("reserves", page.draw)];
  return { ...page, end: () => stops.forEach((stop) => stop()) };
}
