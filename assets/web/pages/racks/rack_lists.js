// The lists of all devices and of all cables.
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { moreMenu } from "../../components/lists/entry_lines.js";
import { column, fullWidthList, nameColumn } from "../../components/lists/resource_page.js";
import { number, t } from "../../i18n.js";
import { go } from "../../router.js";
import { rowsOf, watch } from "../../store.js";
import { addCable, addDevice, cableItems } from "./rack_dialogs.js";
import {
  addButton,
  deviceAddress,
  deviceState,
  mayAdd,
  moduleNote,
  NODE_STATES,
  nodeMark,
  racksCrumbs,
  racksHeader,
  redrawing,
  unitsText,
} from "./rack_frame.js";

/** The list of the tab `kind`. `add()` opens the dialog of the button with the text `addKey`. */
function listTab(kind, addKey, add, list) {
  const tools = h("div", { class: "rack-tools page-notes" });
  const draw = redrawing(tools, () => null, () => [moduleNote(), addButton(addKey, add)]);
  draw();
  const options = {
    kind,
    title: t(`dcim.tab.${kind}`),
    header: { element: h("div", { class: "rack-list-header" }, racksHeader(kind), tools), end: watch("modules", draw) },
    footer: (rows) => [t("rows", { n: number(rows.length) })],
    empty: () => emptyState(t(`dcim.${kind}.none`), t(`dcim.${kind}.none.say`)),
    ...list,
  };
  const page = fullWidthList("racks", options, ([tab]) => tab === kind);
  return { ...page, crumbs: () => racksCrumbs(kind), create: () => mayAdd() && add() };
}

const rackOf = (device) => `${device.site}/${device.rack}`;
const kindOf = (device) => t(`dcim.kind.${device.kind}`);
const modelOf = (device) => `${device.manufacturer} ${device.model}`.trim();

/** The page of all devices. */
export const devicesPage = () =>
  listTab("devices", "device-add", () => addDevice(), {
    sort: "name",
    text: (row) => [row.name, kindOf(row), rackOf(row), row.node, modelOf(row), row.serial, row.description].join(" "),
    subscribeTo: NODE_STATES,
    fingerprint: deviceState,
    open: (device) => go(deviceAddress(device)),
    address: deviceAddress,
    columns: [
      nameColumn(),
      column("state", "col.state", (device) => nodeMark(deviceState(device)), { class: "k-state", value: deviceState }),
      column("kind", "col.kind", kindOf, { class: "p2", value: kindOf }),
      column("rack", "dcim.rack", rackOf, { class: "k-a", value: rackOf }),
      column("unit", "dcim.position", (device) => unitsText(device) || "–", { class: "k-b" }),
      column("node", "col.node", (device) => device.node || "–", { class: "p3" }),
      column("model", "field.device-model", (device) => modelOf(device) || "–", { class: "p3", value: modelOf }),
      column("serial", "field.device-serial", (device) => device.serial || "–", { class: "p4" }),
    ],
  });

const deviceAt = (cable, end) => rowsOf("devices").get(cable[`${end}_device_id`]);
const devicesOf = (cable) => [deviceAt(cable, "a"), deviceAt(cable, "b")].filter(Boolean);
const racksOf = (cable) => [...new Set(devicesOf(cable).map(rackOf))].join(", ");
const cableMenu = (cable) => moreMenu(cable.a, cableItems(cable));
const cableKind = (cable) => t(`dcim.cable.${cable.kind}`);

/** The page of all cables. A cable opens as the device at its end A. */
export const cablesPage = () =>
  listTab("cables", "cable-add", () => addCable(), {
    sort: "a",
    text: (cable) => [cable.a, cable.b, cableKind(cable), cable.label, racksOf(cable)].join(" "),
    subscribeTo: [(draw) => watch("devices", () => draw(new Set()))],
    fingerprint: racksOf,
    open: (cable) => deviceAt(cable, "a") && go(deviceAddress(deviceAt(cable, "a"))),
    columns: [
      column("a", "dcim.end-a", (cable) => cable.a, { head: true, class: "name k-name" }),
      column("b", "dcim.end-b", (cable) => cable.b, { class: "k-a" }),
      column("kind", "col.kind", cableKind, { class: "k-state", value: cableKind }),
      column("label", "field.cable-label", (cable) => cable.label, { class: "k-b" }),
      column("racks", "place.racks", racksOf, { class: "p2", value: racksOf }),
      { key: "more", label: t("more"), class: "action-cell k-action", cell: cableMenu },
    ],
  });
