// What the details show only of a pool on a LUN, and its dialogs: the check with its report, and the fence.
import { fact, section } from "../../components/detail_panel.js";
import { h, shape } from "../../components/dom.js";
import { dialog } from "../../components/forms/dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { saveFile } from "../../components/save_file.js";
import { statusNote } from "../../components/status_note.js";
import { bytes, causeText, loadErrorTexts, number, t } from "../../i18n.js";
import { reloadSoon } from "../../store.js";
import { poolDialog } from "./shared_pool_actions.js";

const PATH_SHAPES = { written: "ok", down: "attn", refused: "fault", failed: "fault" };

const mono = (text) => h("span", { class: "mono" }, text);
const padded = (note) => h("div", { class: "pad" }, note);
const fenceMethod = ({ trust_abort: isTrusted }) => t(isTrusted ? "lun.method.abort" : "lun.method.reset");

/** Whether a reset would stall the guests of other nodes, so that the pool has no automatic failover. */
export const isFailoverManual = (shared) => shared.reports_aborts === false && !shared.trust_abort;

/** Whether a node still reaches the LUN, but not on all its paths. */
export const lacksPaths = (share) => share.heard && !share.problem && share.paths_up < share.paths;

export const pathsText = ({ paths, paths_up: up }) => paths > 0 && t("lun.paths", { up: number(up), all: number(paths) });

/** Nothing for a pool of another kind. */
export function lunNotes({ shared, nodes }) {
  const weak = nodes.filter(lacksPaths).map((share) => share.node);
  const fenced = nodes.filter((share) => share.fence === "fenced").map((share) => share.node);
  return [
    fenced.length > 0 && statusNote("attn", t("lun.fenced.on", { nodes: fenced.join(", ") }), t("lun.fenced.say")),
    weak.length > 0 && statusNote("attn", t("lun.paths.down", { nodes: weak.join(", ") }), t("lun.paths.down.say")),
    isFailoverManual(shared) && statusNote("attn", t("lun.manual"), t("lun.manual.say")),
  ];
}

export const lunFacts = (shared) => [
  fact("WWID", mono(shared.lun)),
  fact(t("lun.method"), fenceMethod(shared), shared.trust_abort && t("lun.method.unproved")),
];

const pathLine = ({ node, device, result, detail }) =>
  h(
    "li",
    {},
    shape(PATH_SHAPES[result]),
    h("b", { class: "strong" }, node),
    mono(device),
    h("span", { class: "muted grow" }, t(`lun.path.${result}`), detail && [": ", h("span", { lang: "en" }, detail)]),
  );

/** The report can be saved, for the maker of the array or for us. */
async function showReport(answer) {
  const { name, fence, not_tried: others, lun } = answer;
  if (lun.untried_because) await loadErrorTexts();
  const has = (isThere) => t(isThere ? "lun.report.has" : "lun.report.lacks");
  const verdict =
    fence === "proved"
      ? statusNote("ok", t("shared.fence.proved.say"), t("lun.report.fenced", { node: lun.fenced_node }))
      : statusNote("attn", t("lun.report.untried"), causeText(lun.untried_because));
  const save = () => saveFile(`lun-check-${name}.json`, JSON.stringify(answer, null, 2));
  const closeButton = h("button", { type: "button", class: "btn primary", onclick: () => box.close() }, t("close"));
  const box = dialog(
    t("lun.report.title", { name }),
    [
      padded(verdict),
      others.length > 0 && padded(statusNote("attn", t("shared.check.others", { nodes: others.join(", ") }))),
      h(
        "dl",
        { class: "facts pad" },
        fact(t("lun.report.array"), lun.model, bytes(lun.size_bytes)),
        lunFacts({ lun: lun.wwid, trust_abort: lun.trust_abort }),
        fact(t("lun.report.type"), has(lun.has_type_7)),
        fact("APTPL", has(lun.has_aptpl)),
        fact("TAS", lun.reports_aborts ? "1" : "0", isFailoverManual(lun) && t("lun.manual")),
        fact(t("lun.report.registrations"), number(lun.registrations)),
      ),
      padded(section(t("lun.report.paths"), lun.paths.map(pathLine), t("lun.report.no-paths"))),
    ],
    [smallButton(t("lun.report.save"), save, { class: "btn" }), closeButton],
    { wide: "with-form" },
  );
  closeButton.focus({ preventScroll: true });
}

export function checkLun(pool) {
  let report = null;
  poolDialog(pool, "CheckPool", "check", {
    text: t("lun.check.say"),
    done(answer) {
      report = answer;
      reloadSoon("pools", 0);
    },
    afterwards: () => showReport(report),
  });
}

export function changeFence(pool) {
  const isTrusted = !pool.shared.trust_abort;
  poolDialog(pool, "SetPool", isTrusted ? "trust" : "reset", {
    fixed: { pool: pool.id, trust_abort: isTrusted },
    formOptions: { only: [] },
    ...(isTrusted && {
      name: pool.name,
      danger: true,
      details: [padded(statusNote("fault", t("lun.trust.only"), t("lun.trust.risk")))],
    }),
    ...(pool.shared.reports_aborts === false && !isTrusted && { details: [padded(statusNote("attn", t("lun.reset.manual")))] }),
  });
}

export const fenceNode = (pool, node) =>
  poolDialog(pool, "FenceNode", "fence-node", {
    words: { node },
    fixed: { pool: pool.id, node },
    name: node,
    danger: true,
    details: [padded(statusNote("fault", t("lun.fence.pauses", { node }), t("lun.fence.returns")))],
  });
