// The tabs Disks, Network and Events of a VM.
import { fact, replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { smallButton } from "../../components/forms/fields.js";
import { operationToast } from "../../components/operation_toast.js";
import { actorText, eventElement } from "../../components/server_messages.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get, send } from "../../http.js";
import { number, t } from "../../i18n.js";
import { NEWEST_ROWS, rowsOf } from "../../store.js";
import { replicaSection } from "../ha/vm_replicas.js";
import { standbySection } from "../ha/vm_standby.js";
import { vmForwardsSection } from "../network/port_forwards.js";
import { guestSettingsFacts } from "./vm_addresses.js";
import {
  addDiskButton,
  addInterfaceButton,
  diskButtons,
  removeInterfaceButton,
  resetNetworkButton,
} from "./vm_devices.js";
import { attachDiskButton, convertButton } from "./vm_existing_disks.js";
import { addAddressButton, changeInterfaceButton, linkFacts, secondaryAddressFacts } from "./vm_interfaces.js";
import { tabAddress } from "./vm_navigation.js";

/** Instead of the buttons that change disks, interfaces and snapshots. */
export const adoptedNote = () => h("p", { class: "muted" }, t("adopted.say"));

const deviceActions = (...buttons) => h("div", { class: "btns device-actions" }, buttons);

/** The disks, and their copies on another node. */
export function disksTab(vm, details) {
  if (!details)
    return [h("p", { class: "muted" }, vm.ours === false ? t("verdict.foreign", { node: vm.node }) : t("loading"))];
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
        fact(t("col.path"), h("span", { class: "mono" }, disk.path)),
        fact(t("col.format"), disk.format),
        fact(t("col.pool"), disk.pool),
        fact(t("col.image"), disk.image, t(disk.full_copy ? "disk.whole" : "disk.overlay")),
        disk.backup === false && fact(t("tab.backups"), t("disk.excluded")),
      ),
      !vm.adopted && deviceActions(diskButtons(vm, disk)),
    ),
  );
  if (vm.adopted) return [...disks, adoptedNote(), h("div", {}, convertButton(vm))];
  const copies = standbySection(vm, details.disks) ?? replicaSection(vm);
  const buttons = [addDiskButton(vm), attachDiskButton(vm)].filter(Boolean);
  const add = buttons.length > 0 && h("div", { class: "btns" }, buttons);
  if (rowsOf("replicas").has(vm.id) || rowsOf("protections").has(vm.id)) return [copies, ...disks, add];
  return [vm.snapshots > 0 && add && snapshotsNote(vm), ...disks, add, copies];
}

/** What the snapshots of a VM mean for changes of its disks. */
function snapshotsNote(vm) {
  const link = h("a", { class: "link", href: tabAddress(vm.id, "snapshots") }, t("blocked.snapshots.show"));
  return h("p", { class: "secondary" }, t("blocked.snapshots"), " ", link);
}

function announceButton(vm) {
  const announce = () =>
    send("POST", `/v1/vms/${encodeURIComponent(vm.id)}/arp-flush`).then(
      (answer) => operationToast(answer.operation, t("op.address.announce", { name: vm.name })),
      (problem) => toast(problem.message, "fault"),
    );
  const button = writeButton(smallButton(t("nic.announce"), announce), "network.change");
  return button && h("div", {}, button, h("p", { class: "muted small pad" }, t("nic.announce.say")));
}

/** The network interfaces. */
export function networkTab(vm, details) {
  if (!details)
    return [h("p", { class: "muted" }, vm.ours === false ? t("verdict.foreign", { node: vm.node }) : t("loading"))];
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
  const buttons = [addInterfaceButton(vm), details.nics.length > 0 && resetNetworkButton(vm)].filter(Boolean);
  return [
    ...interfaces,
    vm.adopted ? adoptedNote() : buttons.length > 0 && h("div", { class: "btns" }, buttons),
    vmForwardsSection(vm, details.nics),
    vm.state === "running" && details.nics.some((nic) => nic.network) && announceButton(vm),
  ];
}

/** The first pages of the events of a VM: {rows, hasOlder}. */
async function newestEvents(id, pageCount) {
  const query = { filter: `subject_id=${id}`, sort: "-index", limit: NEWEST_ROWS };
  const rows = [];
  let cursor = "";
  for (let page = 0; page < pageCount && (cursor || !page); page += 1) {
    const answer = await get(`/v1/events?${new URLSearchParams({ ...query, ...(cursor && { cursor }) })}`);
    rows.push(...answer.items);
    cursor = answer.next;
  }
  return { rows, hasOlder: Boolean(cursor) };
}

/** The events of a VM; `load()` updates them. */
export function eventsTab(id) {
  const element = h(
    "ul",
    { class: "log", "aria-label": t("tab.history") },
    h("li", {}, h("span", { class: "muted" }, t("loading"))),
  );
  let [pageCount, lastRequest] = [1, 0];
  function loadOlder() {
    pageCount += 1;
    load();
  }
  async function load() {
    const request = (lastRequest += 1);
    try {
      const { rows, hasOlder } = await newestEvents(id, pageCount);
      if (request !== lastRequest) return;
      replaceKeepingFocus(element, [
        ...(rows.length ? rows.map(eventLine) : [h("li", {}, h("span", { class: "muted" }, t("empty.history")))]),
        hasOlder ? h("li", { class: "older" }, smallButton(t("older.load"), loadOlder)) : "",
      ]);
    } catch (problem) {
      element.replaceChildren(h("li", {}, h("p", { class: "err" }, problem.message)));
    }
  }
  load();
  return { element, load };
}

/** An event as a line of the log. */
function eventLine(event) {
  return h(
    "li",
    {},
    time(event.at),
    h(
      "p",
      {},
      h("b", {}, eventElement(event)),
      h("span", { class: "by" }, ` · ${[actorText(event), event.why].filter(Boolean).join(", ")}`),
    ),
  );
}
