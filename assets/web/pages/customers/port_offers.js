// The list of the ports that tenants may forward to their VMs.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { t } from "../../i18n.js";
import { changeButton } from "../vm/vm_dialog.js";

const overrides = () => ({
  first_port: named("offer-first-port"),
  last_port: named("offer-last-port"),
  per_vm: named("offer-per-vm"),
  address: named("offer-address"),
  customer: named("offer-customer"),
});

const add = () => keyedDialog("SetPortOffer", "port-offer", {}, { formOptions: { overrides: overrides() } });

function offerLine({ customer, first_port, last_port, per_vm, address }) {
  const name = `${first_port}-${last_port}`;
  const fixed = customer ? { customer } : {};
  const preset = { first_port, last_port, per_vm, address };
  const formOptions = { only: Object.keys(preset), overrides: overrides(), preset };
  const edit = () => keyedDialog("SetPortOffer", "port-offer", {}, { fixed, formOptions });
  const withdraw = () => keyedDialog("RemovePortOffer", "port-offer-rm", { name }, { fixed, formOptions: { only: [] } });
  return line(
    name,
    [],
    [detail(customer || t("offer.all-customers"), t("port-offer.per-vm", { n: per_vm }), address)],
    [changeButton(t("vm-set"), "offer.change", edit, name), changeButton(t("offer-rm"), "offer.change", withdraw, name)],
  );
}

/** The list, for the page of the offers. */
export const portOffersList = () =>
  loadedList({
    path: "/v1/port-offers?sort=customer&limit=1000",
    tables: ["port_offer"],
    title: t("port-offer.all"),
    lines: (rows) => rows.map(offerLine),
    emptyText: t("port-offer.none"),
    button: () => changeButton(t("port-offer"), "offer.change", add),
  });
