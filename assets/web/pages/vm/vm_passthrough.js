// The PCI and USB devices that a VM has of its host.
import { h } from "../../components/dom.js";
import { named } from "../../components/forms/keyed_dialog.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { stateMark } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { get } from "../../http.js";
import { loadTexts, t, translateMessage } from "../../i18n.js";
import { changeButton, showFailure, vmDialog } from "./vm_dialog.js";

await loadTexts("passthrough");

async function add(vm) {
  const { items } = await get("/v1/device-mappings?sort=name&limit=1000");
  const first = ["", t(items.length ? "passthrough.choose" : "passthrough.no-mapping")];
  const choices = [first, ...items.map(({ name, hardware_id: id }) => [name, `${name} (${id})`])];
  await vmDialog(vm, "AddVmDevice", "passthrough-add", {
    details: [items.some((mapping) => mapping.network) && h("p", { class: "note" }, t("passthrough.unfiltered"))],
    formOptions: { only: ["mapping"], overrides: { mapping: named("passthrough-mapping", { choices }) } },
    isReady: (values) => Boolean(values.mapping),
    done: ({ mapping }) => toast(t("passthrough-add.said", { name: vm.name, mapping })),
  });
}

const remove = (vm, { number, mapping }) =>
  vmDialog(vm, "RemoveVmDevice", "passthrough-remove", {
    words: { mapping },
    fixed: { device: String(number) },
    done: () => toast(t("passthrough-remove.said", { name: vm.name, mapping })),
  });

function line(device, currentVm) {
  const { mapping, network, problem } = device;
  const facts = [
    device.hardware_id,
    device.address,
    device.standby_address && t("passthrough.on-standby", { address: device.standby_address }),
    network && t("passthrough.network", { network }),
    device.mac,
    device.from_plan && t("passthrough.from-plan"),
  ];
  return h(
    "li",
    { class: "entry-line" },
    h(
      "div",
      { class: "grow" },
      h("b", { class: "strong" }, mapping),
      h("p", { class: "muted" }, facts.filter(Boolean).join(" · ")),
      network && h("p", { class: "muted" }, t("passthrough.unfiltered")),
      problem && h("p", {}, stateMark("attention"), ` · ${translateMessage(device.problem_message) ?? problem}`),
    ),
    changeButton(t("passthrough-remove"), "passthrough.assign", () => remove(currentVm(), device), mapping),
  );
}

/** `currentVm()`: the VM as it is now. */
export const devicesSection = (id, currentVm) =>
  loadedList({
    path: `/v1/vms/${encodeURIComponent(id)}/devices`,
    tables: ["vm_device", "device_booking", "host_device", "vm"],
    title: t("passthrough.of-vm"),
    lines: (devices) => devices.map((device) => line(device, currentVm)),
    emptyText: t("passthrough.of-vm.none"),
    button: () => changeButton(t("passthrough-add"), "passthrough.assign", () => add(currentVm()).catch(showFailure)),
    note: t("passthrough.of-vm.note"),
  });
