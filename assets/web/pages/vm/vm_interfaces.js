// Changes a network interface of a VM, and lists, adds and removes its secondary addresses.
import { fact } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { t } from "../../i18n.js";
import { changeButton, described, vmDialog } from "./vm_dialog.js";

const labelOf = (nic) => t("nic.n", { n: nic.number });

export function changeInterfaceButton(vm, nic) {
  const overrides = {
    network: { "x-form": { hint: "nic-set-network", empty: "nic-set.same-network" } },
    address: described("nic-set-address"),
    address6: described("nic-set-address"),
    mac: described("nic-set-mac"),
    connected: { default: nic.connected, isCurrent: true },
    vlans: { default: nic.vlans, isCurrent: true },
  };
  const isReady = (values) => Object.keys(overrides).some((name) => name in values);
  const options = { words: { n: nic.number }, fixed: { number: nic.number }, formOptions: { overrides }, isReady };
  return changeButton(t("nic-set"), "vm.change", () => vmDialog(vm, "ChangeInterface", "nic-set", options), labelOf(nic));
}

/** Only an interface that is disconnected, or a trunk, gets a line. */
export const linkFacts = (nic) => [
  fact(t("nic.link"), nic.connected === false ? t("nic.disconnected") : ""),
  fact(t("field.vlans"), nic.vlans, t("nic.unguarded-vlans")),
];

/** Only a network that assigns addresses has further ones, and only one with both IP versions offers a choice. */
export function addAddressButton(vm, nic) {
  if (!nic.address && !nic.address6) return "";
  const fixed = { number: nic.number, ...(!(nic.address && nic.address6) && { ipv6: false }) };
  const add = () => vmDialog(vm, "AddVmAddress", "address-add", { words: { network: nic.network }, fixed });
  return changeButton(t("address-add"), "vm.change", add, labelOf(nic));
}

/** One line for each secondary address, with the button that removes it. */
export const secondaryAddressFacts = (vm, nic) =>
  (nic.secondary_addresses ?? []).map((address) => {
    const options = { words: { address }, fixed: { number: nic.number, address }, danger: true };
    const remove = () => vmDialog(vm, "RemoveVmAddress", "address-remove", options);
    const button = !vm.adopted && changeButton(t("device.remove"), "vm.change", remove, address);
    return fact(t("nic.secondary"), h("span", {}, address, " ", button));
  });
