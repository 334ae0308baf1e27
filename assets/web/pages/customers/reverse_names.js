// Reverse DNS names: their list, and the dialogs that set and delete one.
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line, moreMenu } from "../../components/lists/entry_lines.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { loadTexts, t } from "../../i18n.js";
import { to } from "../../router.js";
import { rowsOf } from "../../store.js";
import { networkSubpage } from "../network/network_tabs.js";
import { changeButton } from "../vm/vm_dialog.js";
import { zoneButton } from "./reverse_zone.js";

await Promise.all(["customers", "offers"].map(loadTexts));

const overrides = () => ({ address: named("rdns-address"), name: named("rdns-name") });

function add() {
  const choices = [...rowsOf("vms").values()].map((vm) => [vm.id, `${vm.project}/${vm.name}`]);
  const formOptions = { overrides: { ...overrides(), vm: named("rdns-vm", { choices }) } };
  keyedDialog("SetReverseName", "rdns-set", {}, { formOptions });
}

function nameLine(row) {
  const options = { fixed: { vm: row.vm_id, address: row.address }, shown: { vm: row.vm } };
  const formOptions = { overrides: overrides(), preset: { name: row.name } };
  const change = () => keyedDialog("SetReverseName", "rdns-set", row, { ...options, formOptions });
  const remove = () =>
    keyedDialog("SetReverseName", "rdns-rm", row, { ...options, fixed: { ...options.fixed, name: "" }, danger: true });
  return line(
    row.name,
    [],
    [detail(row.address, `${row.project}/${row.vm}`)],
    moreMenu(row.name, [
      ["rdns-change", "rdns.change", change],
      ["rdns-rm", "rdns.change", remove, true],
    ]),
  );
}

/** The page. */
export function reverseNamesPage() {
  const list = loadedList({
    path: "/v1/reverse-names?sort=name&limit=1000",
    tables: ["reverse_name", "lease", "lease6"],
    title: t("rdns.names"),
    lines: (rows, hasMore) => [...rows.map(nameLine), ...(hasMore ? [line(t("customers.more"), [], [])] : [])],
    emptyText: t("rdns.none"),
    button: () => h("span", { class: "btns" }, zoneButton(), changeButton(t("rdns-set"), "rdns.change", add)),
    note: t("rdns.note"),
  });
  const content = [h("h2", { class: "screen-reader-only" }, t("rdns.names")), list.element];
  return { ...networkSubpage([t("place.network"), to("network")], t("net.rdns"), content), end: list.end };
}
