// The card with the public ports that lead to a VM.
import { icon } from "../../components/dom.js";
import { field, fieldProblem, formDialog, textField } from "../../components/form.js";
import { selectInput } from "../../components/forms/fields.js";
import { button, card, copyable, moreMenu, row, rows } from "../../components/parts.js";
import { get, vmPath } from "../../http.js";
import { t } from "../../i18n.js";
import { change } from "../../operations.js";
import { mayChange } from "../../permissions.js";

const NUMBERS = ["port", "vm_port", "count", "nic"];

const range = (first, count) => (count > 1 ? `${first}-${first + count - 1}` : String(first));
const pathOf = (forward) => `/v1/port-forwards/${forward.id}`;

/** How many ports a text such as 5000-5004 has; null if it is not a range. */
function lengthOf(text) {
  const [, first, last] = /^ *([0-9]+) *- *([0-9]+) *$/.exec(text) ?? [];
  return first ? last - first + 1 : null;
}

/** A range that is typed into the field fills in the number of ports. */
function portField(label, name, attributes, help) {
  function oninput({ target }) {
    if (lengthOf(target.value) > 0) target.form.elements.count.value = lengthOf(target.value);
  }
  const rule = { pattern: " *[0-9]+ *(- *[0-9]+ *)?", "data-invalid": t("invalid.port-range") };
  return textField(label, name, { ...rule, oninput, ...attributes }, help);
}

/** An empty field is left out, and a range is sent as its first port. */
function requestOf(values) {
  for (const name of ["vm_port", "port"]) {
    const n = lengthOf(values[name]);
    if (n !== null && n !== Number(values.count)) throw fieldProblem(name, n > 0 ? t("invalid.port-count", { n }) : t("invalid.port-range"));
  }
  return Object.fromEntries(
    Object.entries(values)
      .filter(([, value]) => value.trim())
      .map(([name, value]) => [name, NUMBERS.includes(name) ? parseInt(value, 10) : value]),
  );
}

/** The fields for a new forward, or for a change of `forward`. */
function fields(vm, offer, forward) {
  const ports = `${offer.first_port}-${offer.last_port}`;
  const left = offer.limit - offer.used + (forward?.count ?? 0);
  const wholeNumber = { inputmode: "numeric", pattern: " *[0-9]+ *", "data-invalid": t("invalid.number") };
  const networkOf = (number) => vm.interfaces.find((nic) => nic.number === number)?.network ?? String(number);
  return [
    portField(t("forward.vm-port"), "vm_port", { value: forward?.vm_port ?? "" }, t("forward.vm-port.say")),
    field(t("rule.protocol"), selectInput("protocol", ["tcp", "udp"], (name) => name.toUpperCase(), { value: forward?.protocol })),
    portField(t("forward.port"), "port", { value: forward?.port ?? "", required: Boolean(forward) }, t(forward ? "forward.port.range" : "forward.port.say", { ports })),
    textField(t("forward.count"), "count", { ...wholeNumber, value: forward?.count ?? 1 }, t("forward.count.say", { n: Math.max(left, forward?.count ?? 0) })),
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
