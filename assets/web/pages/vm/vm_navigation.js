// The way from the list of VMs to the page of one, and back. The page keeps the list's filter in its own address.
import { currentPlace, go, to } from "../../router.js";

// The sections that have an address of their own, and the tab of each.
const TAB_OF_SECTION = new Map(
  Object.entries({
    console: ["serial"],
    graphs: ["traffic", "availability"],
    hardware: ["disks", "network", "devices"],
    backups: ["snapshots", "exports"],
    protection: ["failover", "copies", "watchdog", "start-order", "schedules"],
  }).flatMap(([tab, sections]) => sections.map((section) => [section, tab])),
);

// The VM whose page was open last, until the list has shown it.
let lastVm = null;

function withQuery(address) {
  const query = currentPlace().query.toString();
  return query ? `${address}?${query}` : address;
}

/** The address of the list, with the filter from which the VM was opened. */
export const listAddress = () => withQuery(to("machines"));

/** The address of a tab or a section of a VM's page. */
export const vmAddress = (id, name) => to("machines", id, ...[TAB_OF_SECTION.get(name), name].filter(Boolean));

/** The same, as seen from the page of a VM. */
export const tabAddress = (id, name) => withQuery(vmAddress(id, name));

/** Open the page of a VM from the list. */
export const openVm = (vm) => go(withQuery(to("machines", vm.id)));

export const backToList = () => go(listAddress());

/** Called when the page of a VM ends. If the list follows, it begins at that VM. */
export function rememberVm(id) {
  lastVm = currentPlace().path.join("/") === "machines" ? id : null;
}

/** Give the focus in the list's `table` to the VM whose page was open just before, if there is one. */
export function returnToLastVm(table) {
  const id = lastVm;
  lastVm = null;
  // The rows can be measured only when the list is in the page.
  if (id !== null)
    queueMicrotask(() => {
      table.select(id);
      table.step(0);
    });
}
