// The card with the public ports that lead to a VM.
import { icon } from "../../components/dom.js";
import { field, formDialog, textField } from "../../components/form.js";
import { selectInput } from "../../components/forms/fields.js";
import { button, card, copyable, moreMenu, row, rows } from "../../components/parts.js";
import { get, vmPath } from "../../http.js";
import { t } from "../../i18n.js";
import { change } from "../../operations.js";
import { mayChange } from "../../permissions.js";

const NUMBERS = ["port", "vm_port", "count", "nic"];

const range = (first, count) => (count > 1 ? `${first}-${first + count - 1}` : String(first));
const pathOf = (forward) => `/v1/port-forwards/${forward.id}`;
const numberField = (label, name, attributes, help) => textField(label, name, { inputmode: "numeric", pattern: " *[0-9]+ *", ...attributes }, help);

/** An empty field is left out. */
const requestOf = (values) =>
  Object.fromEntries(
    Object.entries(values)
      .filter(([, value]) => value.trim())
      .map(([name, value]) => [name, NUMBERS.includes(name) ? Number(value) : value]),
  );

/** The fields for a new forward, or for a change of `forward`. */
function fields(vm, offer, forward) {
  const ports = `${offer.first_port}-${offer.last_port}`;
  const left = offer.limit - offer.used + (forward?.count ?? 0);
  const networkOf = (number) => vm.interfaces.find((nic) => nic.number === number)?.network ?? String(number);
  return [
    numberField(t("forward.vm-port"), "vm_port", { value: forward?.vm_port ?? "" }, t("forward.vm-port.say")),
    field(t("rule.protocol"), selectInput("protocol", ["tcp", "udp"], (name) => name.toUpperCase(), { value: forward?.protocol })),
    numberField(t("forward.port"), "port", { value: forward?.port ?? "", required: Boolean(forward) }, t(forward ? "forward.port.range" : "forward.port.say", { ports })),
    numberField(t("forward.count"), "count", { value: forward?.count ?? 1 }, t("forward.count.say", { n: Math.max(left, forward?.count ?? 0) })),
    offer.nics.length > 1 && field(t("network"), selectInput("nic", offer.nics, networkOf, { value: forward?.nic })),
  ];
}

const addDialog = (vm, offer) =>
  formDialog({
    title: t("forward.add.title", vm),
    text: t("forward.add.say"),
    fields: fields(vm, offer),
    submit: t("forward.add.do"),
    action: (values) => change("POST", `${vmPath(vm.id)}/port-forwards`, requestOf(values), t("forward.add.done")),
  });

const editDialog = (vm, offer, forward, name) =>
  formDialog({
    title: t("forward.edit.title", { name }),
    fields: fields(vm, offer, forward),
    submit: t("save"),
    action: (values) => change("PATCH", pathOf(forward), requestOf(values), t("saved")),
  });

const deleteDialog = (forward, name) =>
  formDialog({
    title: t("delete.title", { name }),
    loses: t("forward.delete.loses"),
    submit: t("delete.do"),
    action: () => change("DELETE", pathOf(forward), {}, t("delete.done", { name })),
  });

function forwardRow(vm, offer, forward) {
  const ports = range(forward.port, forward.count);
  const name = `${forward.protocol.toUpperCase()} ${ports}`;
  const actions = [
    offer.limit > 0 && { text: t("edit"), action: () => editDialog(vm, offer, forward, name) },
    { text: t("delete"), danger: true, action: () => deleteDialog(forward, name) },
  ];
  const details = [
    offer.address && copyable(`${offer.address}:${ports}`),
    forward.by_provider && t("forward.by-provider"),
    !forward.active && t("forward.inactive"),
  ];
  const title = `${name} → ${range(forward.vm_port, forward.count)}`;
  return row(forward.id, title, details, mayChange(vm) && !forward.by_provider && moreMenu(name, actions));
}

/** Load the forwards of the VM with this ID or name, and what is offered to it. */
export const loadForwards = (id) => get(`${vmPath(id)}/port-forwards`);

/** The card; nothing if the VM has no forward and cannot get one. */
export function forwardsCard(vm, offer) {
  const isOffered = offer.limit > 0 && offer.nics.length > 0;
  if (!isOffered && !offer.items.length) return false;
  const add = isOffered && mayChange(vm) && offer.used < offer.limit && button([icon("plus"), t("forward.add")], () => addDialog(vm, offer));
  const text = [t("forwards.say"), isOffered && t("forwards.count", offer)].filter(Boolean).join(" ");
  const lines = offer.items.map((forward) => forwardRow(vm, offer, forward));
  return card({ title: t("forwards"), text, buttons: add }, rows(lines, t("forwards.none")));
}
