// The choice of a LUN for a new storage pool, and the question before its data is erased.
import { h } from "../../components/dom.js";
import { confirm, impactList } from "../../components/forms/dialog.js";
import { checkbox } from "../../components/forms/fields.js";
import { serverText } from "../../components/server_text.js";
import { statusNote } from "../../components/status_note.js";
import { bytes, causeText, loadTexts, t } from "../../i18n.js";
import { scannedChoice } from "./scanned_choice.js";

await loadTexts("shared");

let listed = [];

const lunOf = (wwid) => listed.find((lun) => lun.wwid === wwid);
const factsOf = (lun) => [bytes(lun.size_bytes), lun.model].filter(Boolean).join(" · ");
const pathsOf = (lun) => lun.nodes.map(({ node, paths, paths_up: up }) => `${node} ${up}/${paths}`).join(", ");

/** Data can be wiped, and the pool of another cluster can be taken over. */
const canBeChosen = (lun) =>
  !lun.pool && !lun.missing_on.length && lun.contents !== "unknown" && !lun.nodes.some((each) => each.in_use);

function contentsOf(lun) {
  if (lun.pool) return t("lun.has.own", { name: lun.pool });
  return t(`lun.has.${lun.contents}`, { what: lun.contents_detail });
}

function lunRow(lun, chosen) {
  const isFree = canBeChosen(lun);
  const attributes = { type: "radio", name: "offered-lun", value: lun.wwid, disabled: !isFree, checked: isFree && lun.wwid === chosen };
  return h(
    "div",
    { class: "host-disk" },
    checkbox(h("span", { class: "mono" }, lun.wwid), attributes),
    h("p", { class: "small secondary" }, `${factsOf(lun)} · ${contentsOf(lun)}`, h("br"), t("lun.paths.of", { paths: pathsOf(lun) })),
    !(isFree && lun.contents === "data") && serverText(lun.problem_said, lun.problem, "small secondary"),
  );
}

function lunRows({ items, not_asked: others }, chosen) {
  listed = items;
  return [
    items.length ? "" : h("p", { class: "note" }, t("lun.none")),
    ...items.map((lun) => lunRow(lun, chosen)),
    ...others.map(({ node, problem }) => h("p", { class: "small" }, t("lun.not-asked", { node, why: causeText(problem) }))),
  ];
}

const lunControl = (field) =>
  scannedChoice(field, { role: "radiogroup", label: t("field.lun"), path: "/v1/luns", rows: lunRows, value: ([wwid = ""]) => wwid });

/** The override of the field `lun` in a form. */
export const LUN_FIELD = { control: lunControl };

/** The note above the form, and on the page of each such pool. */
export const previewNote = () => statusNote("unknown", t("lun.preview"), t("lun.preview.say"));

/** What the form lacks before it can be sent. */
export function lunFaults({ lun, wipe }) {
  if (!lun) return [{ pointer: "/lun", detail: t("lun.choose") }];
  return lunOf(lun)?.contents === "data" && !wipe ? [{ pointer: "/wipe", detail: t("lun.wipe.needed") }] : [];
}

/** Resolves to whether the form may be sent. A wipe is confirmed even for a LUN that was empty when it was listed. */
export function confirmWipe({ name, lun: wwid, wipe }) {
  if (!wipe || !name) return true;
  const lun = lunOf(wwid);
  return new Promise((resolve) => {
    const { box } = confirm({
      title: t("lun.wipe.title"),
      name,
      danger: true,
      button: t("lun.wipe.do", { name }),
      body: [
        h("p", {}, t("lun.wipe.say")),
        impactList([["storage", wwid, `${factsOf(lun)} · ${contentsOf(lun)}`, t("fate.erased")]]),
      ],
      action: () => resolve(true),
    });
    box.addEventListener("close", () => resolve(false));
  });
}
