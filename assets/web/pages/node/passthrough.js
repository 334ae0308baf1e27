// The tab of a node with its PCI and USB devices, and the mappings under which VMs get them.
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { stateMark } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { loadTexts, number, t, translateMessage } from "../../i18n.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { changeButton } from "../vm/vm_dialog.js";

await loadTexts("passthrough");

const TABLES = ["host_device", "device_mapping", "device_booking", "node_away"];
// The general state whose shape each one has.
const SHAPES = { free: "ready", booked: "kept", reserved: "kept", unusable: "disabled", unknown: "unknown" };
const joined = (...parts) => parts.filter(Boolean).join(" · ");
const saved = (mapping) => toast(t("said.saved", mapping));

function createMapping({ hardware_id: id, kind }) {
  const bridged = [...rowsOf("networks").values()].filter((network) => network.kind === "bridge");
  const choices = [["", t("mapping.choose-network")], ...bridged.map(({ name }) => [name, name])];
  keyedDialog("CreateDeviceMapping", "mapping-create", { id }, {
    fixed: { hardware_id: id },
    formOptions: {
      only: kind === "vf" ? ["name", "network", "only"] : ["name", "only"],
      overrides: { name: named("mapping-name"), network: named("mapping-network", { choices }), only: named("mapping-only") },
    },
    done: saved,
  });
}

const changeMapping = ({ name, only }) =>
  keyedDialog("ChangeDeviceMapping", "mapping-change", { name }, {
    fixed: { mapping: name },
    formOptions: { only: ["only"], overrides: { only: named("mapping-only") }, preset: { only: only.join("\n") } },
    adjust: (values) => ({ only: values.only ?? [] }),
    done: saved,
  });

const deleteMapping = ({ name }) =>
  keyedDialog("RemoveDeviceMapping", "mapping-delete", { name }, {
    fixed: { mapping: name },
    danger: true,
    done: () => toast(t("mapping-delete.said", { name })),
  });

function mappingLine(mapping) {
  const { name, network, only } = mapping;
  const facts = joined(
    mapping.hardware_id,
    t("mapping.free", { free: number(mapping.free), all: number(mapping.devices) }),
    network && t("passthrough.network", { network }),
    only.length > 0 && t("mapping.only", { places: only.join(", ") }),
  );
  return h(
    "li",
    { class: "entry-line" },
    h("div", { class: "grow" }, h("b", { class: "strong" }, name), h("p", { class: "muted" }, facts)),
    changeButton(t("mapping-change"), "passthrough.change", () => changeMapping(mapping), name),
    changeButton(t("mapping-delete"), "passthrough.change", () => deleteMapping(mapping), name),
  );
}

function deviceLine(device) {
  const { address, state, reason, mappings, companions } = device;
  const facts = joined(
    address,
    device.hardware_id,
    device.card && t("passthrough.function", { card: device.card }),
    device.iommu_group !== null && t("passthrough.group", { group: String(device.iommu_group) }),
    companions.length > 0 && t("passthrough.companions", { addresses: companions.join(", ") }),
    mappings.length > 0 && t("passthrough.mapped", { names: mappings.join(", ") }),
  );
  const use = [
    stateMark(SHAPES[state], t(`passthrough.state.${state}`)),
    device.vm && [" · ", h("a", { class: "link", href: to("machines", device.vm_id, "hardware", "devices") }, device.vm)],
    reason && ` · ${translateMessage(device.reason_message) ?? reason}`,
  ];
  return h(
    "li",
    { class: "entry-line" },
    h("div", { class: "grow" }, h("b", { class: "strong" }, device.name || address), h("p", { class: "muted" }, facts), h("p", {}, ...use)),
    !reason && changeButton(t("mapping-create"), "passthrough.change", () => createMapping(device), address),
  );
}

/** Returns {element, end()}. */
export function passthroughTab(node) {
  const usableFirst = (devices) => devices.toSorted((one, other) => Boolean(one.reason) - Boolean(other.reason));
  const lists = [
    loadedList({
      path: "/v1/device-mappings?sort=name&limit=1000",
      tables: TABLES,
      title: t("mapping.all"),
      lines: (mappings) => mappings.map(mappingLine),
      emptyText: t("mapping.none"),
    }),
    loadedList({
      path: `/v1/devices?${new URLSearchParams({ node: node.id, limit: 1000 })}`,
      tables: TABLES,
      title: t("passthrough.of-node", { name: node.name }),
      lines: (devices) => usableFirst(devices).map(deviceLine),
      emptyText: t("passthrough.of-node.none"),
      note: t("passthrough.of-node.note"),
    }),
  ];
  return {
    element: h("div", {}, h("h2", { class: "screen-reader-only" }, t("tab.devices")), ...lists.map((each) => each.element)),
    end: () => lists.forEach((each) => each.end()),
  };
}
