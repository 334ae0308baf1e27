// The first tab of a VM: how to reach it, its size, and its traffic in this month.
import { h, icon } from "../../components/dom.js";
import { card, copyable, facts, linkButton } from "../../components/parts.js";
import { statusNote } from "../../components/status_note.js";
import { get, vmPath } from "../../http.js";
import { bytes, dateTime, language, mebibytes, number, t } from "../../i18n.js";
import { mayChange } from "../../permissions.js";
import { to } from "../../router.js";
import { usageBar } from "../quota.js";

function addressesCard(vm) {
  const consoleLink = mayChange(vm) && linkButton([icon("console"), t("console.open.do")], to("vms", vm.id, "console"));
  const addresses = vm.addresses.map((address) => [address.includes(":") ? "IPv6" : "IPv4", copyable(address)]);
  if (vm.ssh_command) addresses.push(["SSH", copyable(vm.ssh_command)]);
  const firewallLink = h("a", { class: "link", href: to("vms", vm.id, "firewall") }, t(`incoming.${vm.firewall}`));
  if (addresses.length) addresses.push([t("firewall.in"), firewallLink]);
  return card({ title: t("vm.addresses"), buttons: consoleLink }, addresses.length ? facts(addresses) : h("p", { class: "no-rows" }, t("vm.no-address")));
}

const detailsCard = (vm) =>
  card(
    { title: t("vm.details") },
    facts([
      [t("plan"), vm.plan],
      [t("resource.vcpu"), number(vm.vcpu)],
      [t("resource.memory"), mebibytes(vm.memory_mb)],
      [t("resource.disk"), vm.disks.map((disk) => mebibytes(disk.size_gb * 1024)).join(" + ")],
      [t("location"), vm.location],
      [t("image"), vm.image],
      [t("project"), vm.project],
      [t("vm.protected"), vm.protected && t("vm.protected.on")],
      [t("vm.created"), dateTime(vm.created_at)],
    ]),
  );

/** What the plan and the order include together, and how much of it was ordered. */
function includedCard({ included, extras }) {
  const size = (gib) => mebibytes(gib * 1024);
  const withExtra = (total, extra, format = number) => (extra ? t("included.extra", { total: format(total), extra: format(extra) }) : format(total));
  return card(
    { title: t("included") },
    facts([
      [t("included.addresses"), included.addresses > 1 && withExtra(included.addresses, extras.addresses)],
      [t("resource.disk"), extras.disk_gb > 0 && withExtra(included.disk_gb, extras.disk_gb, size)],
      [t("traffic"), included.traffic_bytes !== null && withExtra(included.traffic_bytes, extras.traffic_gb * 2 ** 30, bytes)],
      [t("resource.snapshots"), number(included.snapshots)],
      [t("resource.backups"), withExtra(included.backups, extras.backups)],
      [t("included.schedule"), included.scheduled_backups && t("included.schedule.on")],
    ]),
  );
}

function dayTable(days) {
  const format = new Intl.DateTimeFormat(language(), { dateStyle: "medium", timeZone: "UTC" });
  const titles = [t("range.day"), t("series.received_bytes_s"), t("series.sent_bytes_s")];
  const line = ({ day, received_bytes: received, sent_bytes: sent }) =>
    h("tr", {}, h("th", { scope: "row" }, format.format(new Date(day))), h("td", {}, bytes(received)), h("td", {}, bytes(sent)));
  const head = h("thead", {}, h("tr", {}, titles.map((title) => h("th", { scope: "col" }, title))));
  return h("details", {}, h("summary", {}, t("traffic.days")), h("table", { class: "figures" }, head, h("tbody", {}, days.map(line))));
}

const dayText = (day) => new Date(day).toLocaleDateString(language(), { timeZone: "UTC", dateStyle: "long" });

function trafficCard(traffic) {
  const { received_bytes: received, sent_bytes: sent, included_bytes: included, counted_bytes: counted, days } = traffic;
  const usedText = included !== null && t("used-of", { used: bytes(counted), limit: bytes(included) });
  return card(
    { title: t("traffic"), text: t("traffic.say") },
    facts([
      [t("series.received_bytes_s"), bytes(received)],
      [t("series.sent_bytes_s"), bytes(sent)],
      [t("traffic.included"), usedText ? [usedText, usageBar(counted, included, usedText)] : t("quota.no-limit")],
      ...(traffic.included_renews ? [[t("traffic.renews"), dayText(traffic.included_renews)]] : []),
    ]),
    days.length > 0 && dayTable(days),
  );
}

const throttledNote = (speed) =>
  speed > 0 && statusNote("attn", t("traffic.throttled"), t("traffic.throttled.say", { n: number(speed) }));

const closedNote = (vm) =>
  !vm.accepts_connections &&
  !vm.suspended &&
  statusNote("attn", t("vm.closed"), t("incoming.locked.say"), mayChange(vm) && linkButton(t("vm.closed.do"), to("vms", vm.id, "firewall")));

export const overviewTab = (id) => ({
  load: () => get(`${vmPath(id)}/traffic`),
  draw: (traffic, vm) => [
    throttledNote(traffic.throttled_mbit_s),
    closedNote(vm),
    h("div", { class: "columns" }, h("div", { class: "cards" }, addressesCard(vm), trafficCard(traffic)), h("div", { class: "cards" }, detailsCard(vm), includedCard(vm))),
  ],
});
