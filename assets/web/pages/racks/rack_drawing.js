// Draws a rack: in full, with its units and devices, and as a small picture.
import { h, hidden, shape, svg } from "../../components/dom.js";
import { statusKind } from "../../components/status.js";
import { writeButton } from "../../components/write_buttons.js";
import { t } from "../../i18n.js";
import { addDevice } from "./rack_dialogs.js";
import { deviceAddress, deviceState, mayAdd, nodeMark, unitsText } from "./rack_frame.js";

// Of the grid, whose first column has the numbers of the units.
const COLUMNS = { both: "2 / 4", front: "2 / 3", rear: "3 / 4", left: "2 / 3", right: "3 / 4" };
const OTHER_HALVES = { front: "rear", rear: "front", left: "right", right: "left" };

function placed(element, rack, { unit, height = 1, face }) {
  element.style.setProperty("grid-row", `${rack.units - unit - height + 2} / span ${height}`);
  element.style.setProperty("grid-column", COLUMNS[face] ?? "1");
  return element;
}

/** The side of a unit that no device takes: both, or one half. Empty if it is full. */
function freeFace(devices, unit) {
  const taken = devices.filter((device) => device.unit && device.unit <= unit && unit < device.unit + device.height);
  if (taken.length !== 1) return taken.length ? "" : "both";
  return OTHER_HALVES[taken[0].face] ?? "";
}

/** A click on free space adds a device there. It is no tab stop: the keyboard has the button above the rack. */
function freeSpace(rack, unit, face) {
  const label = t("dcim.add-at", { unit });
  const props = { type: "button", class: "rack-free", tabindex: "-1", "aria-label": label, "data-unit": unit };
  return writeButton(h("button", { ...props, onclick: () => addDevice(rack, { unit, face }) }));
}

function deviceBox(device, isSelected, loss) {
  const state = deviceState(device);
  // The columns are headed Front and Rear, so a device that takes the left or right half says that.
  const isHalfWide = device.unit > 0 && ["left", "right"].includes(device.face);
  const isLost = Boolean(loss) && state !== "away"; // what has happened matters more than what could
  return h(
    "a",
    {
      class: `rack-device ${isLost ? "lost" : state && statusKind(state)}`,
      href: deviceAddress(device),
      title: [device.name, device.manufacturer, device.model].filter(Boolean).join(" · "),
      "data-key": device.id,
      "data-kind": device.kind,
      "aria-current": isSelected && "true",
    },
    h("b", { class: "strong clip" }, device.name),
    hidden(` ${unitsText(device)} ${device.unit && !isHalfWide ? t(`dcim.face.${device.face}`) : ""} `),
    isHalfWide && h("span", { class: "rack-half" }, t(`dcim.face.${device.face}`)),
    isLost
      ? h("span", { class: "state attn" }, shape("attn"), t(`dcim.loss.${loss}`))
      : nodeMark(state) || h("span", { class: "secondary" }, t(`dcim.kind.${device.kind}`)),
  );
}

/**
 * The elements of a rack with its `device_list`. `selected`: the ID of a device. `losses`: what other devices would
 * lose with that one, by their IDs.
 */
export function rackDrawing(rack, selected, losses) {
  const box = (device) => deviceBox(device, device.id === selected, losses[device.id]);
  const { mounted = [], beside = [] } = Object.groupBy(rack.device_list, ({ unit }) => (unit ? "mounted" : "beside"));
  const faces = ["front", "rear"].map((face) => h("p", {}, t(`dcim.face.${face}`)));
  const units = Array.from({ length: rack.units }, (_, n) => rack.units - n).flatMap((unit) => {
    const face = mayAdd() && freeFace(mounted, unit);
    return [
      placed(h("span", { class: "rack-unit", "aria-hidden": "true" }, unit), rack, { unit }),
      face && placed(freeSpace(rack, unit, face), rack, { unit, face }),
    ];
  });
  return [
    h("div", { class: "rack-faces", "aria-hidden": "true" }, faces),
    h(
      "div",
      { class: "rack-grid", role: "group", "aria-label": t("dcim.drawing", rack) },
      mounted.map((device) => placed(box(device), rack, device)),
      units,
    ),
    beside.length > 0 && h("div", { class: "rack-beside" }, h("p", {}, t("dcim.without-unit")), beside.map(box)),
  ];
}

/** A picture of how full a rack is. Text beside it has to say the same. */
export function rackPicture(rack, devices) {
  const block = (device) =>
    svg("rect", {
      class: device.node ? statusKind(deviceState(device)) : null,
      x: ["rear", "right"].includes(device.face) ? 1 : 0,
      y: rack.units - device.unit - device.height + 1.1,
      width: device.face === "both" ? 2 : 1,
      height: device.height - 0.2,
    });
  const props = { viewBox: `0 0 2 ${rack.units}`, preserveAspectRatio: "none", "aria-hidden": "true" };
  return svg("svg", { class: "rack-picture", ...props }, devices.filter((device) => device.unit).map(block));
}
