// The dialogs that add, change and delete sites, racks, devices and cables.
import { members } from "../../cluster_state.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { compare } from "../../components/lists/table.js";
import { toast } from "../../components/toast.js";
import { fetchAll } from "../../http.js";
import { number, t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { showFailure } from "../vm/vm_dialog.js";
import { deviceAddress } from "./rack_frame.js";

const SITE_FIELDS = ["name", "address", "description"];
const RACK_FIELDS = ["name", "site", "room", "row", "units", "description"];
const DEVICE_FIELDS = ["kind", "node", "name", "rack", "unit", "height", "face"];
const DEVICE_EXTRAS = ["manufacturer", "model", "serial", "description"];
const CABLE_FIELDS = ["a_device", "a_port", "b_device", "b_port", "kind", "label"];
// It is hidden until the server asks for it (racks.css), and then stands right below that message.
const CONSENT = "move_votes";

const choicesOf = (kind, values) => values.map((value) => [value, t(`dcim.${kind}.${value}`)]);
const sorted = (choices) => choices.sort(([, a], [, b]) => compare(a, b));
const fullName = (row) => `${row.site}/${row.name}`;
const hasValues = (values) => Object.keys(values).length > 0;

/** The overrides of the fields `names`: their texts, `others` by name, and the values of `current` to start with. */
function overridesOf(noun, names, others = {}, current = null) {
  const overrideOf = (name) => ({
    ...named(["description", CONSENT].includes(name) ? `dcim-${name}` : `${noun}-${name}`),
    ...(current && name in current && { default: current[name], isCurrent: true }),
    ...others[name],
  });
  return Object.fromEntries(names.map((name) => [name, overrideOf(name)]));
}

/** Open a dialog. `then(answer, values)` follows the message of success, which names changed failure domains. */
async function open(action, key, words, { then = () => {}, ...options }) {
  function done(answer, values) {
    const domains = Object.entries(answer.failure_domains ?? {}).map(([node, domain]) =>
      t(domain ? "dcim.domain.now" : "dcim.domain.none", { node, domain }),
    );
    toast([t(`${key}.said`, answer), ...(domains.length > 3 ? [t("dcim.domain.many")] : domains)].join(" "));
    then(answer, values);
  }
  await keyedDialog(action, key, words, { done, ...options });
  document.querySelector("dialog[open] .form .input")?.focus();
}

/** The options of a dialog that changes or deletes `row`, which the field `noun` names. */
const about = (noun, row, name) => ({ fixed: { [noun]: row.id }, shown: { [noun]: name } });

function formOf(noun, names, others, current) {
  return { only: names, overrides: overridesOf(noun, names, others, current) };
}

export const addSite = () => open("AddSite", "site-add", {}, { formOptions: formOf("site", SITE_FIELDS) });

function changeSite(site) {
  const formOptions = formOf("site", [CONSENT, ...SITE_FIELDS], {}, site);
  open("ChangeSite", "site-change", site, { ...about("site", site, site.name), formOptions, isReady: hasValues });
}

function removeSite(site) {
  const then = () => go(to("racks"));
  open("RemoveSite", "site-delete", site, { ...about("site", site, site.name), danger: true, then });
}

/** `site`: the name of the site that the form starts with. */
export function addRack(site = "") {
  const formOptions = { ...formOf("rack", RACK_FIELDS), preset: { site } };
  open("AddRack", "rack-add", {}, { formOptions, then: (rack) => go(to("racks", rack.id)) });
}

function changeRack(rack) {
  const formOptions = formOf("rack", [CONSENT, ...RACK_FIELDS], {}, rack);
  open("ChangeRack", "rack-change", rack, { ...about("rack", rack, fullName(rack)), formOptions, isReady: hasValues });
}

function removeRack(rack) {
  const then = () => go(to("racks"));
  open("RemoveRack", "rack-delete", rack, { ...about("rack", rack, fullName(rack)), danger: true, then });
}

/** The form of a device, and all racks. It offers the nodes that are in no rack, and that of `device`. */
async function deviceForm(device = null) {
  const [racks, devices] = await Promise.all([fetchAll("/v1/dcim/racks"), fetchAll("/v1/dcim/devices")]);
  const placed = new Set(devices.map((other) => other.node));
  const nodes = [device?.node, ...members().map(({ name }) => !placed.has(name) && name)].filter(Boolean);
  const others = {
    kind: { choices: choicesOf("kind", ["server", "switch", "power-strip", "other"]) },
    node: { choices: [["", t("dcim.no-node")], ...sorted(nodes.map((name) => [name, name]))] },
    rack: { choices: sorted(racks.map((rack) => [fullName(rack), fullName(rack)])) },
    face: { choices: choicesOf("face", ["both", "front", "rear", "left", "right"]) },
  };
  for (const name of DEVICE_EXTRAS)
    others[name] = { "x-form": { ...overridesOf("device", [name])[name]["x-form"], group: "dcim-details" } };
  if (device) others.name = named("device-rename");
  const current = device && { ...device, rack: `${device.site}/${device.rack}` };
  const names = [CONSENT, ...DEVICE_FIELDS, ...DEVICE_EXTRAS];
  return [{ ...formOf("device", names, others, current), folded: ["dcim-details"] }, racks];
}

/** `rack`: the one that the form starts with, if any. `place`: {unit, face}, likewise. */
export const addDevice = (rack = null, place = {}) =>
  deviceForm().then(([form, racks]) => {
    if (!racks.length) return addRack();
    const formOptions = { ...form, preset: { ...(rack && { rack: fullName(rack) }), ...place } };
    const then = ({ id }) => rack && go(deviceAddress({ rack_id: rack.id, id }));
    return open("AddDevice", "device-add", {}, { formOptions, then });
  }, showFailure);

async function changeDevice(device) {
  const [formOptions, racks] = await deviceForm(device);
  const rackId = ({ rack }) => racks.find((other) => fullName(other) === rack)?.id ?? device.rack_id;
  open("ChangeDevice", "device-change", device, {
    ...about("device", device, fullName(device)),
    formOptions,
    adjust: (values) => (values.unit === null ? { ...values, unit: 0 } : values),
    isReady: hasValues,
    then: ({ id }, values) => go(deviceAddress({ rack_id: rackId(values), id })),
  });
}

function removeDevice(device, cables) {
  const say = [
    cables.length ? t("device-delete.cables", { n: number(cables.length) }) : t("device-delete.say"),
    device.node && t("device-delete.node", device),
  ];
  open("RemoveDevice", "device-delete", device, {
    ...about("device", device, fullName(device)),
    text: say.join(" "),
    name: cables.length ? device.name : "",
    formOptions: formOf("device", [CONSENT]),
    danger: true,
    then: () => go(to("racks", device.rack_id)),
  });
}

/**
 * The options of a cable's dialog, which has a device and a port for each end. `cable`: the one to change. `from`: the
 * ID of the device at end A of a new one. Throws if there are not two devices.
 */
async function cableOptions(cable, from = "") {
  const devices = await fetchAll("/v1/dcim/devices");
  if (devices.length < 2) throw new Error(t("dcim.cables.need-devices"));
  const byId = new Map(devices.map((device) => [device.id, device]));
  const choices = sorted(devices.map((device) => [device.id, `${device.name} · ${device.site}/${device.rack}`]));
  const kinds = [...(cable ? [] : [["", t("form.any")]]), ...choicesOf("cable", ["network", "power", "management"])];
  const [device, port] = [{ choices: [["", t("dcim.choose")], ...choices] }, { type: "string", maxLength: 100 }];
  const current = cable && { ...cable, a_device: cable.a_device_id, b_device: cable.b_device_id };
  function adjust(values) {
    const request = Object.fromEntries(Object.entries(values).filter(([name]) => ["kind", "label"].includes(name)));
    for (const end of ["a", "b"]) {
      const names = [`${end}_device`, `${end}_port`];
      const [id, portName] = names.map((name) => values[name] ?? current?.[name] ?? "");
      const text = id && portName && `${fullName(byId.get(id))}:${portName}`;
      if (names.some((name) => name in values)) request[end] = text;
    }
    return request;
  }
  const isComplete = ({ a, b }) => (cable ? a !== "" && b !== "" : Boolean(a && b));
  return {
    extraFields: { a_device: device, a_port: port, b_device: device, b_port: port },
    formOptions: {
      ...formOf("cable", CABLE_FIELDS, { kind: { choices: kinds, default: cable?.kind ?? "" } }, current),
      preset: from ? { a_device: from } : {},
    },
    adjust,
    isReady: (values) => hasValues(values) && isComplete(values),
  };
}

/** `device`: the one at end A that the form starts with, if any. */
export const addCable = (device = null) =>
  cableOptions(null, device?.id).then((options) => open("AddCable", "cable-add", {}, options), showFailure);

const changeCable = (cable) =>
  cableOptions(cable).then(
    (options) => open("ChangeCable", "cable-change", cable, { ...about("cable", cable, cable.a), ...options }),
    showFailure,
  );

const removeCable = (cable) =>
  open("RemoveCable", "cable-delete", cable, { ...about("cable", cable, cable.a), danger: true });

const items = (noun, change, remove) => [
  [`${noun}-change`, "dcim.change", change],
  [`${noun}-delete`, "dcim.change", remove, true],
];

/** The items for `moreMenu`. `cables`: those of the device. */
export const siteItems = (site) => items("site", () => changeSite(site), () => removeSite(site));
export const rackItems = (rack) => items("rack", () => changeRack(rack), () => removeRack(rack));
export const cableItems = (cable) => items("cable", () => changeCable(cable), () => removeCable(cable));
export const deviceItems = (device, cables) =>
  items("device", () => changeDevice(device).catch(showFailure), () => removeDevice(device, cables));
