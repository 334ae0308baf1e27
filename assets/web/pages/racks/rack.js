// The page of a rack: its drawing, and beside it the facts of the rack or of one device, and what would fail with it.
import { fact, section } from "../../components/detail_panel.js";
import { h, icon } from "../../components/dom.js";
import { errorBox } from "../../components/forms/dialog.js";
import { detail, line, moreMenu, tag } from "../../components/lists/entry_lines.js";
import { compare } from "../../components/lists/table.js";
import { liveAnswer } from "../../components/live_answer.js";
import { number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { rowsOf, watch } from "../../store.js";
import { impactSection } from "./failure_impact.js";
import { addCable, addDevice, cableItems, deviceItems, rackItems } from "./rack_dialogs.js";
import { rackDrawing } from "./rack_drawing.js";
import {
  addButton,
  deviceAddress,
  deviceState,
  mayAdd,
  moduleNote,
  NODE_STATES,
  nodeMark,
  positionText,
  redrawing,
  siteAddress,
  unitsText,
} from "./rack_frame.js";

const TABLES = ["site", "rack", "device", "cable", "member"];

const link = (href, text) => h("a", { class: "link", href }, text);

function factsSection(title, buttons, ...facts) {
  const name = h("h2", { class: "clip" }, title);
  const head = h("div", { class: "section-head" }, name, h("div", { class: "btns" }, buttons));
  return h("section", { class: "section rack-facts" }, head, h("dl", { class: "facts pad" }, facts));
}

function heading(rack) {
  const buttons = [addButton("device-add", () => addDevice(rack)), moreMenu(rack.name, rackItems(rack))];
  return h("div", { class: "head" }, h("h1", {}, rack.name), h("div", { class: "btns end" }, buttons));
}

const rackFacts = (rack) =>
  factsSection(
    t("dcim.rack"),
    [],
    fact(t("field.rack-site"), link(siteAddress(rack.site_id), rack.site), positionText(rack)),
    fact(t("field.rack-units"), number(rack.units)),
    fact(t("dcim.free"), number(rack.free_units), rack.free.join(", ").replaceAll("-", "–")),
    fact(t("dcim.tab.devices"), number(rack.devices)),
    fact(t("place.nodes"), number(rack.nodes)),
    fact(t("field.dcim-description"), rack.description),
  );

/** A cable as seen from one of its devices: the port there, and the other end. */
function cableLine(cable, device) {
  const [near, far] = cable.a_device_id === device.id ? ["a", "b"] : ["b", "a"];
  const other = rowsOf("devices").get(cable[`${far}_device_id`]);
  const farEnd = other ? link(deviceAddress(other), cable[far]) : cable[far];
  const details = detail(farEnd, other?.rack_id !== device.rack_id && other?.rack, cable.label);
  const kind = tag(t(`dcim.cable.${cable.kind}`));
  return line(cable[`${near}_port`], [kind], [details], moreMenu(cable[near], cableItems(cable)));
}

function deviceFacts(rack, device) {
  const portOf = (cable) => (cable.a_device_id === device.id ? cable.a_port : cable.b_port);
  const cables = rack.cables
    .filter((cable) => [cable.a_device_id, cable.b_device_id].includes(device.id))
    .sort((a, b) => compare(portOf(a), portOf(b)));
  const node = rowsOf("nodes").get(device.node_id);
  const back = { class: "btn square compact quiet", href: to("racks", rack.id), "aria-label": t("dcim.whole-rack") };
  return [
    factsSection(
      device.name,
      [moreMenu(device.name, deviceItems(device, cables)), h("a", back, icon("x"))],
      fact(t("col.kind"), t(`dcim.kind.${device.kind}`)),
      device.unit
        ? fact(t("dcim.position"), unitsText(device), t(`dcim.face.${device.face}`))
        : fact(t("dcim.position"), t("dcim.without-unit")),
      fact(t("col.node"), node ? link(to("nodes", node.name), node.name) : device.node, nodeMark(deviceState(device))),
      fact(t("fact.domain"), node?.domain),
      ["manufacturer", "model", "serial"].map((name) => fact(t(`field.device-${name}`), device[name])),
      fact(t("field.dcim-description"), device.description),
    ),
    section(
      t("dcim.tab.cables"),
      cables.map((cable) => cableLine(cable, device)),
      t("dcim.cables.none-here"),
      addButton("cable-add", () => addCable(device)),
    ),
  ];
}

/** The page of the rack with this ID. `deviceId`: the device that is selected in it, if any. */
export function rackPage(rackId, deviceId = "") {
  const [top, drawing, facts] = ["page-notes", "rack", "stack"].map((name) => h("div", { class: name }));
  const [error, side] = [errorBox(), h("div", { class: "stack rack-side" }, facts)];
  const columns = h("div", { class: "rack-columns", hidden: true }, drawing, side);
  let [rack, impact, losses] = [null, null, {}];
  const selected = () => rack?.device_list.find((device) => device.id === deviceId);
  const states = () => rack.device_list.map(deviceState);
  const farDevices = () =>
    rack.cables.map((cable) => [cable.a_device_id, cable.b_device_id].map((id) => rowsOf("devices").get(id)));
  const parts = [
    redrawing(top, () => rack, () => [heading(rack), moduleNote()]),
    redrawing(drawing, () => [rack, states(), deviceId, losses], () => rackDrawing(rack, deviceId, losses)),
    redrawing(
      facts,
      () => [rack, states(), deviceId, farDevices(), rowsOf("nodes").get(selected()?.node_id)?.domain],
      () => (selected() ? deviceFacts(rack, selected()) : [rackFacts(rack)]),
    ),
  ];

  function markLosses({ kind, lost_devices: lost }) {
    const others = kind === "device" ? lost.filter((device) => device.loss !== "fails") : [];
    losses = Object.fromEntries(others.map((device) => [device.id, device.loss]));
    draw();
  }

  function draw() {
    if (!rack) return;
    const { id, name } = selected() ?? rack;
    if (impact?.id !== id) {
      impact?.end();
      [impact, losses] = [{ id, ...impactSection(id, name, markLosses) }, {}];
      facts.nextSibling?.remove();
      side.append(impact.element);
    }
    columns.classList.toggle("with-device", Boolean(selected()));
    parts.forEach((part) => part());
  }

  function show(answer) {
    [rack, columns.hidden] = [answer, false];
    error.clear();
    draw();
    dispatchEvent(new Event("crumbs"));
  }

  /** What was loaded stays while the node does not answer, but not when the rack is gone. */
  function fail(problem) {
    if (problem.status === 404) {
      [rack, columns.hidden] = [null, true];
      top.replaceChildren();
      impact?.end();
    }
    error.show(problem);
  }

  /** Move the focus to the next device below, or above. */
  function step(distance) {
    const boxes = [...drawing.querySelectorAll(".rack-device")];
    const from = drawing.querySelector(".rack-device:focus") ?? drawing.querySelector("[aria-current]");
    boxes[from ? boxes.indexOf(from) + distance : 0]?.focus();
  }

  drawing.addEventListener("keydown", (event) => {
    const distance = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!distance) return;
    event.preventDefault();
    step(distance);
  });
  const stops = [
    liveAnswer(`/v1/dcim/racks/${encodeURIComponent(rackId)}`, TABLES, show, fail).end,
    ...["modules", "devices"].map((list) => watch(list, draw)),
    ...NODE_STATES.map((subscribe) => subscribe(draw)),
  ];
  return {
    element: h("div", { class: "page" }, top, error.box, columns),
    table: { step, open() {} },
    create: () => rack && mayAdd() && addDevice(rack),
    crumbs: () => [
      [t("place.racks"), to("racks")],
      ...(rack ? [[rack.site, siteAddress(rack.site_id)]] : []),
      ...(rack ? [[rack.name, selected() ? to("racks", rack.id) : ""]] : []),
      ...(selected() ? [[selected().name, ""]] : []),
    ],
    stay(name, [otherRack, otherDevice = ""]) {
      if (name !== "racks" || otherRack !== rackId) return false;
      deviceId = otherDevice;
      draw();
      if (deviceId) facts.firstChild?.firstChild.scrollIntoView({ block: "nearest" });
      return true;
    },
    close: () => go(deviceId ? to("racks", rackId) : to("racks")),
    end: () => [...stops, () => impact?.end()].forEach((stop) => stop()),
  };
}
