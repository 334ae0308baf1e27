// What all pages of Racks have: the texts, the links between them, the state of the module and of a device's node.
import { cluster, memberOf, watchCluster } from "../../cluster_state.js";
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { nodeState, stateMark } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { tabbedPages } from "../../components/tabbed_pages.js";
import { toast } from "../../components/toast.js";
import { loadTexts, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";
import { rowsOf, stream, watch, watchStream } from "../../store.js";
import { changeButton } from "../vm/vm_dialog.js";

await loadTexts("racks");

const TABS = { "": "dcim.read", devices: "dcim.read", cables: "dcim.read" };

export const {
  header: racksHeader,
  crumbs: racksCrumbs,
  page: racksTab,
} = tabbedPages("racks", TABS, (tab) => t(`dcim.tab.${tab || "all"}`));

export const siteAddress = (id) => to("racks", "site", id);
export const deviceAddress = (device) => to("racks", device.rack_id, device.id);

/** The units of a device: "U12", "U12–13", or nothing. */
export const unitsText = ({ unit, height }) => (unit ? `U${unit}${height > 1 ? `–${unit + height - 1}` : ""}` : "");

/** The room and the row of a rack, as far as it has them. */
export const positionText = ({ room, row }) =>
  [room && t("dcim.in-room", { room }), row && t("dcim.in-row", { row })].filter(Boolean).join(" · ");

/**
 * The state of a device's node, as on the page of nodes; `absent` if the cluster has no such node, and empty if the
 * device is none. The state in the device's row is not used, as it is the leader's view and needs a quorum to change.
 */
export function deviceState(device) {
  if (!device.node) return "";
  const member = memberOf(device.node);
  if (!stream.live || !cluster.membership) return "unknown";
  if (!member) return "absent";
  return nodeState(rowsOf("nodes").get(member.id) ?? { id: member.id, state: "ready" }); // a witness has no row
}

/** That state as shape and text. */
export const nodeMark = (state) => state && stateMark(state, state === "absent" ? t("dcim.absent") : undefined);

/** Functions that subscribe a listener to all that `deviceState` depends on. */
export const NODE_STATES = [
  watchCluster,
  (listener) => watch("nodes", listener),
  (listener) => watchStream((type) => type === "connection" && listener()),
];

/** Why the module refuses new objects: `disabled` or `unlicensed`. Empty if it takes them. */
export function moduleRefusal() {
  const state = rowsOf("modules").get("dcim")?.state;
  return ["disabled", "unlicensed"].includes(state) ? state : "";
}

/** Whether the user can add sites, racks, devices and cables now. */
export const mayAdd = () => isAllowed("dcim.change") && !moduleRefusal();

/** A button with the text `key` that adds something; nothing if that is not possible. */
export const addButton = (key, open) => mayAdd() && changeButton(t(key), "dcim.change", open);

function enableModule() {
  const words = { name: "dcim" };
  const done = () => toast(t("dcim-enable.said"));
  keyedDialog("EnableModule", "dcim-enable", words, { fixed: { module: "dcim" }, formOptions: { only: [] }, done });
}

/** The note that says why nothing can be added, and what to do; nothing while the module takes new objects. */
export function moduleNote() {
  const refusal = moduleRefusal();
  if (!refusal) return "";
  const link = h("a", { class: "btn compact", href: to("settings", "modules") }, t("settings.modules"));
  const next = isAllowed("module.change")
    ? h("div", { class: "btns" }, refusal === "disabled" && changeButton(t("dcim-enable"), "", enableModule), link)
    : h("p", {}, t("dcim.ask-admin"));
  return statusNote("attn", t(`dcim.module.${refusal}`), t(`dcim.module.${refusal}.say`), next);
}

/**
 * Returns a function that fills `element` with `build()` if `read()` has changed, which returns all that is shown. It
 * waits while a menu is open, since drawing would close it.
 */
export function redrawing(element, read, build) {
  let drawn = "";
  function draw() {
    const data = JSON.stringify([read(), moduleRefusal()]);
    if (data === drawn || element.querySelector(":popover-open")) return;
    drawn = data;
    replaceKeepingFocus(element, build().flat().filter(Boolean));
  }
  element.addEventListener("toggle", draw, true);
  return draw;
}
