// The tab Hardware of a VM: its disks, network interfaces and host devices.
import { fact } from "../../../components/detail_panel.js";
import { h } from "../../../components/dom.js";
import { smallButton } from "../../../components/forms/fields.js";
import { operationToast } from "../../../components/operation_toast.js";
import { time } from "../../../components/time.js";
import { toast } from "../../../components/toast.js";
import { writeButton } from "../../../components/write_buttons.js";
import { send } from "../../../http.js";
import { number, t } from "../../../i18n.js";
import { rowsOf } from "../../../store.js";
import { vmForwardsSection } from "../../network/port_forwards.js";
import { guestSettingsFacts } from "../vm_addresses.js";
import {
  addDiskButton,
  addInterfaceButton,
  diskButtons,
  removeInterfaceButton,
  resetNetworkButton,
} from "../vm_devices.js";
import { adoptedNote } from "../vm_dialog.js";
import { attachDiskButton, convertButton } from "../vm_existing_disks.js";
import { addAddressButton, changeInterfaceButton, linkFacts, secondaryAddressFacts } from "../vm_interfaces.js";
import { tabAddress } from "../vm_navigation.js";
import { devicesSection } from "../vm_passthrough.js";
import { drawnSection, sectionedTab } from "./sections.js";

const deviceActions = (...buttons) => h("div", { class: "btns device-actions" }, buttons);

/** The buttons below all disks, or all interfaces. */
const columnActions = (...buttons) => buttons.some(Boolean) && h("div", { class: "btns column-actions" }, buttons);

function diskParts(vm, details) {
  if (!details) return [h("p", { class: "muted" }, t("loading"))];
  if (!details.disks.length) return [h("p", { class: "muted" }, t("disk.none"))];
  const disks = details.disks.map((disk, n) =>
    h(
      "section",
      { class: "section" },
      h(
        "div",
        { class: "section-head" },
        h("h3", {}, t("disk.n", { n: disk.number ?? n })),
        h("span", { class: "end" }, `${number(disk.size_gb)} GiB`),
      ),
      h(
        "dl",
        { class: "facts pad" },
        fact(t("col.pool"), disk.pool),
        fact(t("col.path"), h("span", { class: "mono" }, disk.path)),
        fact(t("col.format"), disk.format),
        fact(t("col.image"), disk.image, t(disk.full_copy ? "disk.whole" : "disk.overlay")),
        disk.backup === false && fact(t("tab.backups"), t("disk.excluded")),
      ),
      !vm.adopted && deviceActions(diskButtons(vm, disk)),
    ),
  );
  if (vm.adopted) return disks;
  const add = columnActions(addDiskButton(vm), attachDiskButton(vm));
  return [...disks, add, vm.snapshots > 0 && add && snapshotsNote(vm)];
}

/** What the snapshots of a VM mean for changes of its disks. */
function snapshotsNote(vm) {
  const link = h("a", { class: "link", href: tabAddress(vm.id, "snapshots") }, t("blocked.snapshots.show"));
  return h("p", { class: "muted small" }, t("blocked.snapshots"), " ", link);
}

function announceButton(vm) {
  const announce = () =>
    send("POST", `/v1/vms/${encodeURIComponent(vm.id)}/arp-flush`).then(
      (answer) => operationToast(answer.operation, t("op.address.announce", { name: vm.name })),
      (problem) => toast(problem.message, "fault"),
    );
  return writeButton(smallButton(t("nic.announce"), announce, { title: t("nic.announce.say") }), "network.change");
}

function networkParts(vm, details) {
  if (!details) return [h("p", { class: "muted" }, t("loading"))];
  const since = (address) =>
    [...rowsOf("leases").values()].find((lease) => lease.address === address && lease.vm_id === vm.id)?.since;
  const interfaces = details.nics.length
    ? details.nics.map((nic, n) =>
        h(
          "section",
          { class: "section" },
          h(
            "div",
            { class: "section-head" },
            h("h3", {}, t("nic.n", { n: nic.number ?? n })),
            h("span", { class: "end" }, nic.network),
          ),
          h(
            "dl",
            { class: "facts pad" },
            ...linkFacts(nic),
            guestSettingsFacts(nic),
            fact(t("nic.since"), since(nic.address) && time(since(nic.address))),
            ...secondaryAddressFacts(vm, nic),
            fact("MAC", h("span", { class: "mono" }, nic.mac)),
            fact(t("col.bridge"), nic.bridge),
            fact(t("nic.tap"), nic.tap),
            fact(t("nic.guard"), nic.address || nic.address6 ? t("nic.guarded") : ""),
          ),
          !vm.adopted &&
            deviceActions(changeInterfaceButton(vm, nic), addAddressButton(vm, nic), removeInterfaceButton(vm, nic)),
        ),
      )
    : [h("p", { class: "muted" }, t("nic.no"))];
  const buttons = columnActions(
    !vm.adopted && addInterfaceButton(vm),
    !vm.adopted && details.nics.length > 0 && resetNetworkButton(vm),
    vm.state === "running" && details.nics.some((nic) => nic.network) && announceButton(vm),
  );
  return [...interfaces, buttons, vmForwardsSection(vm, details.nics)];
}

/** `currentVm()`: the VM as it is now. */
export function hardwareTab(id, currentVm) {
  const devices = devicesSection(id, currentVm);
  return sectionedTab({
    above: { adopted: drawnSection((vm) => (vm.adopted ? [adoptedNote(), h("div", {}, convertButton(vm))] : [])) },
    left: { disks: drawnSection(diskParts) },
    right: { network: drawnSection(networkParts) },
    below: { devices: { ...devices, update: (vm) => (devices.element.hidden = Boolean(vm.adopted)) } },
  });
}
