// The tab with the interfaces of a VM, its forwarded ports, its private networks and its reverse DNS names.
import { icon } from "../../components/dom.js";
import { choices, formDialog, textField } from "../../components/form.js";
import { button, card, copyable, facts, linkButton, row, rows } from "../../components/parts.js";
import { get, vmPath } from "../../http.js";
import { t } from "../../i18n.js";
import { change } from "../../operations.js";
import { mayChange } from "../../permissions.js";
import { to } from "../../router.js";
import { forwardsCard, loadForwards } from "./forwards.js";

const joinDialog = (vm, vpcs) =>
  formDialog({
    title: t("vpc.join.title", vm),
    text: t("vpc.join.say"),
    fields: choices(t("vpc"), "vpc", vpcs.map((vpc) => ({ value: vpc.id, title: vpc.name, text: vpc.cidr }))),
    submit: t("vpc.join.do"),
    action: (values) => change("POST", `${vmPath(vm.id)}/vpcs`, values, t("vpc.join.done", vm)),
  });

function leaveDialog(vm, vpc) {
  const words = { name: vm.name, network: vpc.name };
  formDialog({
    title: t("vpc.leave.title", words),
    loses: t("vpc.leave.loses", words),
    submit: t("vpc.leave.do"),
    action: () => change("DELETE", `${vmPath(vm.id)}/vpcs/${vpc.id}`, {}, t("vpc.leave.done", words)),
  });
}

const reverseNameDialog = (vm, { address, name }) =>
  formDialog({
    title: t("reverse-dns.title", { address }),
    fields: textField(
      t("reverse-dns.name"),
      "name",
      { value: name, required: false, inputmode: "url", placeholder: "mail.example.com" },
      t("reverse-dns.name.say"),
    ),
    submit: t("save"),
    action: (values) => change("POST", `${vmPath(vm.id)}/reverse-dns`, { address, name: values.name.trim() }, t("saved")),
  });

function interfaceCard(vm, nic, vpcs) {
  const vpc = nic.is_vpc && vpcs.find(({ name }) => name === nic.network);
  const mayLeave = vpc && mayChange(vm) && !vm.operation && vm.interfaces.length > 1;
  return card(
    { title: nic.network, text: t(nic.is_vpc ? "vpc" : "network.provider"), buttons: mayLeave && button(t("vpc.leave"), () => leaveDialog(vm, vpc)) },
    facts([
      ["IPv4", nic.address && copyable(nic.address)],
      [t("vpc.range"), nic.cidr],
      [t("network.gateway"), nic.gateway],
      ["IPv6", nic.address6 && copyable(nic.address6)],
      [t("network.gateway6"), nic.gateway6],
      ...nic.secondary_addresses.map((address) => [t("network.secondary"), copyable(address)]),
      [t("network.mac"), nic.mac],
    ]),
  );
}

function joinCard(vm, vpcs) {
  const others = vpcs.filter((vpc) => !vm.interfaces.some((nic) => nic.network === vpc.name));
  const action = others.length
    ? !vm.operation && button([icon("plus"), t("vpc.join")], () => joinDialog(vm, others))
    : linkButton(t("vpcs.manage"), to("networks"));
  return mayChange(vm) && card({ title: t("vpcs"), text: t("vpcs.say"), buttons: action });
}

function reverseNamesCard(vm, names) {
  const line = (entry) =>
    row(entry.address, entry.address, [entry.name || t("reverse-dns.none")], mayChange(vm) && button(t("edit"), () => reverseNameDialog(vm, entry)));
  return names.length > 0 && card({ title: t("reverse-dns"), text: t("reverse-dns.say") }, rows(names.map(line)));
}

export const networkTab = (id) => ({
  load: () => Promise.all([get("/v1/vpcs"), get(`${vmPath(id)}/reverse-dns`), loadForwards(id)]),
  draw([allVpcs, names, forwards], vm) {
    const vpcs = allVpcs.items.filter((vpc) => vpc.project === vm.project);
    return [vm.interfaces.map((nic) => interfaceCard(vm, nic, vpcs)), forwardsCard(vm, forwards), reverseNamesCard(vm, names.items), joinCard(vm, vpcs)];
  },
});
