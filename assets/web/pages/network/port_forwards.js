// The ports of all nodes that lead to VMs: a section for a VM, and one for a network.
import { section } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { editDialog } from "../../components/forms/edit_dialog.js";
import { toast } from "../../components/toast.js";
import { t } from "../../i18n.js";
import { reloadSoon, rowsOf } from "../../store.js";
import { changeButton, described, showFailure } from "../vm/vm_dialog.js";

const PERMISSION = "forward.change";
const FIELDS = {
  vm: described("forward-vm", "forward-vm"),
  port: described("forward-port", "forward-port"),
  vm_port: described("vm_port"),
  count: described("forward-count", "forward-count"),
  protocol: {
    ...described("forward-protocol", "forward-protocol"),
    choices: ["tcp", "udp"].map((name) => [name, name.toUpperCase()]),
  },
};

const hasNat = (net) => ["nat", "vpc"].includes(net.kind) && Boolean(net.gateway);
const range = (first, count) => (count > 1 ? `${first}-${first + count - 1}` : first);
const portText = ({ protocol, port, count }) => `${protocol.toUpperCase()} ${range(port, count)}`;
const forwards = (isShown) => [...rowsOf("forwards").values()].filter(isShown).sort((a, b) => a.port - b.port);
const withoutEmpty = (values) => Object.fromEntries(Object.entries(values).filter(([, value]) => value !== null));

function showResult(key) {
  reloadSoon("forwards", 0);
  toast(t(key));
}

function add(vm, nics) {
  const choices = nics.map((nic) => [String(nic.number), `${nic.network} · ${nic.address}`]);
  actionDialog({
    action: "AddForward",
    fixed: { vm: vm.id },
    shown: { vm: vm.name },
    title: t("forward-add.title", { name: vm.name }),
    text: t("forward-add.say"),
    button: t("forward-add.do"),
    formOptions: {
      without: nics.length > 1 ? [] : ["nic"],
      overrides: { ...FIELDS, nic: { ...described("forward-nic", "forward-nic"), type: "string", choices } },
      placeholders: { vm_port: ({ port }) => port ?? "" },
    },
    adjust: (values) => withoutEmpty({ ...values, nic: values.nic ? Number(values.nic) : null }),
    done: () => showResult("forward-add.said"),
  }).catch(showFailure);
}

function edit(row) {
  const [fields, current] = [Object.keys(FIELDS), { ...row, vm: `${row.project}/${row.vm}` }];
  const overrides = fields.map((name) => [name, { ...FIELDS[name], default: current[name], isCurrent: true }]);
  editDialog({
    action: "ChangeForward",
    row,
    name: portText(row),
    fields,
    fixed: { forward: row.id },
    shown: { forward: row.name },
    text: t("forward.ends"),
    formOptions: { only: fields, overrides: Object.fromEntries(overrides) },
    adjust: withoutEmpty,
    lists: ["forwards"],
  });
}

const remove = (row) =>
  actionDialog({
    action: "RemoveForward",
    fixed: { forward: row.id },
    shown: { forward: row.name },
    title: t("forward-remove.title", { name: portText(row) }),
    text: t("forward.ends"),
    button: t("forward-remove.do"),
    danger: true,
    done: () => showResult("forward-remove.said"),
  }).catch(showFailure);

const forwardLine = (row) =>
  h(
    "li",
    {},
    h(
      "div",
      { class: "grow" },
      h("b", { class: "strong" }, portText(row)),
      ` → ${row.vm}`,
      row.state === "active"
        ? h("p", { class: "muted mono" }, `${row.address}:${range(row.vm_port, row.count)}`)
        : h("p", { class: "bad" }, t("forward.inactive")),
      row.made_by === "tenant" ? h("p", { class: "muted" }, t("forward.by-tenant")) : "",
    ),
    changeButton(t("vm-set"), PERMISSION, () => edit(row), portText(row)),
    changeButton(t("delete"), PERMISSION, () => remove(row), portText(row)),
  );

/** The section for the tab Network of a VM, if the VM has a forward or can have one. */
export function vmForwardsSection(vm, allNics) {
  const networks = [...rowsOf("networks").values()].filter(hasNat).map((net) => net.name);
  const nics = allNics.filter((nic) => nic.address && networks.includes(nic.network));
  const lines = forwards((row) => row.vm_id === vm.id).map(forwardLine);
  if (!nics.length && !lines.length) return null;
  const button = nics.length ? changeButton(t("forward-add"), PERMISSION, () => add(vm, nics)) : "";
  return section(t("forward.all"), lines, t("forward.none"), button);
}

/** The section for the details of a network with NAT. */
export function networkForwardsSection(net) {
  const lines = forwards((row) => row.network === net.name).map(forwardLine);
  return hasNat(net) ? section(t("forward.all"), lines, t("forward.none.network")) : null;
}
