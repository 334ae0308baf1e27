// How a VM is reached: its addresses, its console, and the network settings that its guest needs.
import { fact, replaceKeepingFocus } from "../../components/detail_panel.js";
import { h, icon } from "../../components/dom.js";
import { liveAnswer } from "../../components/live_answer.js";
import { toast } from "../../components/toast.js";
import { findText, t } from "../../i18n.js";
import { isAllowed, seesCluster } from "../../permissions.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { changeButton, linkButton } from "./vm_dialog.js";
import { addSshKeys, editUserData } from "./vm_guest.js";
import { tabAddress } from "./vm_navigation.js";

// Where the node routes a network that has no gateway, guests use this one (core/host/network_types.py).
const LINK_GATEWAY = "169.254.0.1";

async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    toast(t("vm-access.copied", { text }));
  } catch {
    toast(t("vm-access.not-copied"), "attn");
  }
}

/** A value with a button that copies it. */
function copyable(text) {
  const label = t("vm-access.copy", { text });
  const attributes = { type: "button", class: "btn square quiet compact", "aria-label": label, title: label };
  return h(
    "span",
    { class: "copyable" },
    h("span", {}, text),
    h("button", { ...attributes, onclick: () => copy(text) }, icon("copy")),
  );
}

/** A guest that has a whole /64 uses its first address. */
const guestAddress6 = (lease) => lease.replace(/::\/64$/, "::1");

/** [address, network] of all interfaces. Until the details are loaded, the list has the main ones. */
function addressesOf(vm, details) {
  if (!details) return (vm.addresses ?? []).map((address) => [guestAddress6(address), ""]);
  return details.nics.flatMap((nic) =>
    [nic.address, nic.address6, ...(nic.secondary_addresses ?? [])]
      .filter(Boolean)
      .map((address) => [guestAddress6(address), nic.network]),
  );
}

/** The addresses of a VM, and the way to its console. */
export function accessSection(vm, details) {
  const items = addressesOf(vm, details).map(([address, network]) =>
    h("li", {}, copyable(address), network && h("span", { class: "muted small" }, network)),
  );
  const console = h("a", { class: "btn", href: tabAddress(vm.id, "console") }, icon("console"), t("vm-access.console"));
  return h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h3", {}, t("vm-access"))),
    h(
      "div",
      { class: "vm-access" },
      items.length ? h("ul", {}, items) : h("p", { class: "muted" }, t("vm-access.none")),
      vm.ours !== false && isAllowed("vm.console") && console,
    ),
  );
}

const SSH_TABLES = ["image_detail", "vm_option", "firewall", "security_group", "port_forward", "port_forward_range"];

function imageButton(vm) {
  const image = [...rowsOf("images").values()].find(({ name }) => name === vm.image);
  return image && seesCluster() && linkButton(t("ssh.no-login.do"), to("images", image.id), "image.change");
}

// For each reason why a VM has no ssh command, the button that helps.
const SSH_BUTTONS = {
  "no-key": (vm) => vm.state === "running" && changeButton(t("ssh-key"), "vm.access", () => addSshKeys(vm)),
  "no-login": imageButton,
  "user-data": (vm) => changeButton(t("user-data"), "vm.secrets", () => editUserData(vm)),
  "no-forward": (vm) => linkButton(t("ssh.no-forward.do"), tabAddress(vm.id, "network"), "forward.change"),
  firewall: (vm) => linkButton(t("ssh.firewall.do"), tabAddress(vm.id, "firewall"), "firewall.change"),
};

/** The ssh command of a VM, or why it has none. Returns {element, update(vm, details), end()}. */
export function sshLine(id) {
  const element = h("div", { class: "ssh-line", hidden: true });
  let [answer, basis, shownVm, shown] = [null, "", null, {}];
  function show(latest = {}) {
    const { command, way, obstacle } = (shown = latest);
    const note = findText(`ssh.${obstacle || way}`);
    const parts = [command && h("code", {}, copyable(command)), note && h("p", { class: "muted small" }, note)];
    replaceKeepingFocus(element, [...parts, SSH_BUTTONS[obstacle]?.(shownVm)].filter(Boolean));
    element.hidden = !element.children.length;
  }
  function update(vm, details) {
    if (!details || vm.ours === false) return;
    shownVm = vm;
    show(shown);
    const now = JSON.stringify([vm.node, vm.image, vm.generation, details.nics, details.ssh_keys]);
    if (now === basis) return;
    basis = now;
    if (answer) answer.load();
    else answer = liveAnswer(`/v1/vms/${id}/ssh-command`, SSH_TABLES, show, () => show());
  }
  return { element, update, end: () => answer?.end() };
}

const prefixOf = (cidr) => Number(cidr.split("/")[1]);

function netmask(prefix) {
  const bits = 2 ** 32 - 2 ** (32 - prefix);
  return [24, 16, 8, 0].map((shift) => (bits >>> shift) & 255).join(".");
}

function ipv4Facts(address, network) {
  const isLinkOnly = network.kind === "routed" && !network.gateway;
  const prefix = isLinkOnly ? 32 : prefixOf(network.cidr);
  const gateway = isLinkOnly ? LINK_GATEWAY : network.gateway;
  return [
    fact(t("col.address"), copyable(address)),
    fact(t("nic.prefix"), `/${prefix}`, t("nic.netmask", { mask: netmask(prefix) })),
    fact(t("field.gateway"), gateway ? copyable(gateway) : t("nic.no-gateway"), isLinkOnly && t("nic.on-link")),
  ];
}

function ipv6Facts(lease, network) {
  const prefix = prefixOf(network.kind === "routed" ? lease : network.cidr6) || 128;
  return [
    fact(t("field.address6"), copyable(guestAddress6(lease))),
    fact(t("nic.prefix6"), `/${prefix}`),
    fact(t("field.gateway6"), network.gateway6 && copyable(network.gateway6)),
  ];
}

/** What an installer asks for: the same addresses, prefixes, gateways and name servers that cloud-init would get. */
export function guestSettingsFacts(nic) {
  const network = [...rowsOf("networks").values()].find(({ name }) => name === nic.network);
  if (!network || !(nic.address || nic.address6))
    return [
      fact(t("col.address"), nic.address || (!nic.address6 && t("nic.none"))),
      fact(t("field.address6"), nic.address6),
    ];
  const servers = network.dns ?? [];
  return [
    ...(nic.address ? ipv4Facts(nic.address, network) : []),
    ...(nic.address6 ? ipv6Facts(nic.address6, network) : []),
    fact(t("field.dns"), servers.length ? servers.map(copyable) : t("nic.dns.of-node")),
    fact("DHCP", nic.address && t(network.dhcp ? "nic.dhcp.on" : "nic.dhcp.off")),
    fact("MTU", network.mtu !== 1500 && network.mtu),
  ];
}
