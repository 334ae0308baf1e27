// The form for what an imported VM becomes: its name and size, its disks, and the network and addresses of each interface.
import { form } from "../../components/forms/form.js";
import { number, t } from "../../i18n.js";
import { rowsOf } from "../../store.js";

/** The name of a source as that of a VM: "Muhasebe Sunucusu (İş)" becomes "muhasebe-sunucusu-is". */
const vmName = (text) =>
  text
    .normalize("NFD")
    .replace(/\p{M}/gu, "")
    .toLowerCase()
    .replaceAll("ı", "i")
    .replace(/[^a-z0-9]+/g, "-")
    .slice(0, 63)
    .replace(/^-|-$/g, "")
    .replace(/^[\d-]+$/, (digits) => (/\p{L}/u.test(text) ? "" : digits)); // all that is left of a name in another script

export const inGroup = (group, label, hint = label, others = {}) => ({ "x-form": { group, label, hint }, ...others });

/** Interfaces in one network of the source stay together, so only the first of them has the choice. */
const firstOfEachNetwork = (interfaces) =>
  [...Map.groupBy(interfaces, (nic) => nic.source_network.toLowerCase()).values()].map(([first]) => first);

/** What a network of the source can become. `automatic` is the text for no choice. */
export function networkChoices(automatic) {
  const networks = [...rowsOf("networks").values()].map(({ name, cidr }) => [name, cidr ? `${name} · ${cidr}` : name]);
  return [["", automatic], ...networks, ["none", t("import.left-out")]];
}

/** A field for the pool of each storage that has one of these disks, and `pairs(values)` for the request. */
export function poolFields(disks, group) {
  const storages = [...new Set(disks.map((disk) => disk.source_storage).filter(Boolean))].sort();
  const choices = [["", t("import.same-pool")], ...[...rowsOf("pools").values()].map(({ name }) => [name, name])];
  const field = (name) => inGroup(group, "pool", "import-storage", { choices, labelText: name });
  return {
    fields: storages.length > 1 ? storages.map((name, n) => [`storage${n}`, field(name)]) : [],
    pairs: (values) => storages.flatMap((name, n) => (values[`storage${n}`] ? `${name}=${values[`storage${n}`]}` : [])),
  };
}

function interfaceFields(interfaces) {
  const choices = networkChoices(t("option.auto"));
  return interfaces.flatMap((nic) => {
    const group = t("import.interface", { n: nic.number });
    const fields = [
      [`network${nic.number}`, inGroup(group, "network", "network", { choices })],
      [`address${nic.number}`, inGroup(group, "address", "import-address")],
      [`mac${nic.number}`, inGroup(group, "mac", "import-mac")],
    ];
    return firstOfEachNetwork(interfaces).includes(nic) ? fields : fields.slice(1);
  });
}

function diskFields(disks) {
  const places = disks.map(({ number: n }) => [String(n), t(n ? "import.disk" : "import.boot-disk", { n })]);
  const choices = [["", t("import.same-place")], ...places, ["none", t("import.left-out")]];
  const field = (disk) => inGroup(t("import.source-disk", { name: disk.name }), "import-place", "import-place", { choices });
  return disks.length > 1 ? disks.map((disk) => [`disk${disk.number}`, field(disk)]) : [];
}

/** The fields of the request for the places that `placeOf` gives. Disks without one fill the gaps in their order. */
function diskLists(disks, placeOf) {
  const skipped = disks.filter((disk) => placeOf(disk) === "none");
  const moved = disks.filter((disk) => placeOf(disk) && !skipped.includes(disk));
  const order = disks.filter((disk) => moved.length && !placeOf(disk));
  for (const disk of moved.sort((one, other) => placeOf(one) - placeOf(other))) order.splice(placeOf(disk), 0, disk);
  return { disk_order: order.map((disk) => disk.name), skipped_disks: skipped.map((disk) => disk.name) };
}

/** The form for the first `preview` of a source. Returns {element, values(), showErrors(list)}. */
export function importChoices(schema, preview, onChange) {
  const { disks, interfaces } = preview;
  const storages = poolFields(disks, t("import.pools"));
  const ofDevices = Object.fromEntries([...diskFields(disks), ...storages.fields, ...interfaceFields(interfaces)]);
  const isUpload = ["file", "ovf"].includes(preview.platform);
  const overrides = {
    name: inGroup("what"),
    project: inGroup("what"),
    os: inGroup("what", "import-os"),
    firewall: inGroup("what", "default-firewall", "firewall"),
    protect: inGroup("what", "default-protection", "default-protection", { hasAutomatic: true, default: "" }),
    vcpu: inGroup("size", "vcpu", "import-same"),
    memory_mb: inGroup("size", "memory_mb", "import-same"),
    ...ofDevices,
    node: inGroup("place"),
    pool: { "x-form": { group: "place", empty: "vm-defaults.pool" } },
    disk_gb: inGroup("place", "disk_gb", "import-disk"),
    ...(!isUpload && { bandwidth_mib_s: inGroup("place", "import-bandwidth") }),
    firmware: inGroup("boot", "firmware", "import-auto"),
    secure_boot: inGroup("boot", "secure_boot", "secure_boot", { default: preview.secure_boot }),
    tpm: inGroup("boot", "tpm", "tpm", { default: preview.tpm }),
    keep_interface_names: inGroup("boot", "import-names"),
    disk_bus: inGroup("boot", "import-bus", "import-virtio"),
    nic_model: inGroup("boot", "import-model", "import-virtio"),
  };
  const byInterface = (field, textOf) =>
    Object.fromEntries(interfaces.map((nic) => [`${field}${nic.number}`, () => textOf(nic)]));
  const fields = form(schema, {
    groups: ["what", "size"],
    folded: ["place", "boot"],
    only: Object.keys(overrides),
    overrides,
    preset: { name: vmName(preview.source_name) },
    consequences: byInterface("network", ({ source_network: name }) => name && t("import.in-network", { name })),
    placeholders: {
      vcpu: () => preview.vcpu,
      memory_mb: () => number(preview.memory_bytes / 2 ** 30, 3),
      ...byInterface("mac", (nic) => nic.mac),
      ...byInterface("address", (nic) => nic.addresses.join(", ")),
    },
  });
  fields.element.addEventListener("input", onChange);

  function values() {
    const all = fields.values();
    const pairs = (field, keyOf = (nic) => nic.number) =>
      interfaces.flatMap((nic) =>
        (all[`${field}${nic.number}`]?.match(/[^\s,]+/g) ?? []).map((value) => `${keyOf(nic)}=${value}`),
      );
    const networks = pairs("network", (nic) => nic.source_network);
    const ofDisks = { ...diskLists(disks, (disk) => all[`disk${disk.number}`]), pools: storages.pairs(all) };
    const lists = Object.entries({ networks, addresses: pairs("address"), macs: pairs("mac"), ...ofDisks });
    return Object.fromEntries([
      ...Object.entries(all).filter(([name]) => !(name in ofDevices)),
      ...lists.filter(([, list]) => list.length),
    ]);
  }

  return { element: fields.element, values, showErrors: fields.showErrors };
}
