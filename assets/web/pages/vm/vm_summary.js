// The tab Summary of a VM: what needs attention, its load, how to reach it, what protects it, and its settings.
import { fact, replaceKeepingFocus } from "../../components/detail_panel.js";
import { h, shape } from "../../components/dom.js";
import { operationLine } from "../../components/frame/operations_drawer.js";
import { operationProgress } from "../../components/progress.js";
import { stateReason, translatedElement } from "../../components/server_messages.js";
import { serverText } from "../../components/server_text.js";
import { isOnUnreachableNode, isStale, isWaiting, statusKind, statusText } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { time } from "../../components/time.js";
import { presentMemory, presentVcpu } from "../../components/vm_size.js";
import { errorText, findText, number, t, timeOfDay, translate } from "../../i18n.js";
import { to } from "../../router.js";
import { rowsOf, stream } from "../../store.js";
import { takeoverLink } from "../ha/vm_replicas.js";
import { storageNotes } from "../ha/vm_standby.js";
import { modelText } from "../node/processors.js";
import { limitsText, sizeText } from "./plan_texts.js";
import { migrationOf } from "./vm_actions.js";
import { accessSection, sshLine } from "./vm_addresses.js";
import { loadSection } from "./vm_load.js";
import { protectionSection } from "./vm_protection.js";
import { isResting } from "./vm_pause.js";

const SHOWN_OPERATIONS = 6;

/** Where a VM moves, and how far the copy is. */
function migrationLine(migration) {
  const step = translatedElement(migration.step_said, migration.step);
  return h(
    "div",
    { class: "status-note" },
    shape("work"),
    h("div", {}, h("p", {}, h("b", {}, t("verdict.moving")), " ", step), operationProgress(migration)),
  );
}

/** [title, detail] of what the state beside the name does not say; null if the VM is as it should be. */
function stateTexts(vm) {
  const lastKnown = t("verdict.unheard.say", { state: statusText(vm.state) });
  if (isWaiting(vm)) {
    const { request, expires_at: expiresAt } = vm.pending;
    const until = expiresAt && t("pending.until", { time: timeOfDay(Date.parse(expiresAt)) });
    return [t(`pending.${request}`, { node: vm.node }), until || lastKnown];
  }
  if (isOnUnreachableNode(vm)) return [t("verdict.unheard", { node: vm.node }), lastKnown];
  if (isStale(vm)) return [t("cluster.before", { node: stream.node }), lastKnown];
  if (vm.frozen_since)
    return [t("verdict.frozen", { time: timeOfDay(Date.parse(vm.frozen_since)) }), t("verdict.frozen.say")];
  if (vm.problem) return [errorText(vm.problem), t("problem.code", { code: vm.problem.code })];
  if (vm.start_wait) {
    const { request, vms, until } = vm.start_wait;
    return [t(`waits.${request}`, { vms: vms.join(", ") }), t("waits.until", { time: timeOfDay(Date.parse(until)) })];
  }
  if (isResting(vm) || vm.state === "hibernated") return [t(`verdict.${vm.state}`), t(`verdict.${vm.state}.say`)];
  const reason = vm.state_reason && t("need.reason", { reason: stateReason(vm) });
  const values = { node: vm.node, state: statusText(vm.state) };
  if (vm.ours === false) return [t("verdict.foreign", values), reason];
  if (vm.desired === "on") return vm.state === "running" ? null : [t("verdict.to-on", values), reason];
  return vm.state === "stopped" ? reason && [t("verdict.off"), reason] : [t("verdict.to-off", values), reason];
}

function statusLine(vm) {
  const migration = migrationOf(vm);
  if (migration && !isStale(vm)) return migrationLine(migration);
  const [title, detail] = stateTexts(vm) || [];
  const kind = isStale(vm) ? "attn" : vm.problem ? "fault" : statusKind(vm.state);
  return (
    title &&
    h(
      "div",
      { class: `status-note ${["fault", "attn"].includes(kind) ? kind : ""}` },
      shape(kind),
      h("p", {}, h("b", {}, title), detail && ` ${detail}`, takeoverLink(vm)),
    )
  );
}

/** How the VM's processors are accelerated; if they are emulated, with the node's reason. */
function acceleration(vm) {
  const node = [...rowsOf("nodes").values()].find((candidate) => candidate.name === vm.node);
  return fact(
    t("col.acceleration"),
    vm.acceleration?.toUpperCase(),
    vm.acceleration === node?.acceleration ? translatedElement(node.acceleration_said, node.acceleration_reason) : "",
  );
}

/** The name of a node, as a link if the node has a page. Joined nodes are stored by id in placements. */
function nodeLink(nameOrId) {
  const node = [...rowsOf("nodes").values()].find(({ id, name }) => [id, name].includes(nameOrId));
  return node ? h("a", { class: "link", href: to("nodes", node.name) }, node.name) : nameOrId;
}

/** Why the VM is on its node: the reasons of the placement. */
function placementReasons({ placement }) {
  const [chosenReason, ...others] = placement.reasons;
  const otherCount = others.reduce((sum, reason) => sum + (reason.node ? 1 : (reason.values?.count ?? 1)), 0);
  const text = (reason) => translate(`placed.${reason.word}`, reason.values) ?? h("span", { lang: "en" }, reason.text);
  const line = (reason) => h("li", {}, reason.node && [nodeLink(reason.node), " "], text(reason), ".");
  return h(
    "section",
    { class: "section" },
    h("div", { class: "section-head" }, h("h3", {}, t("why-here")), h("span", { class: "end" }, time(placement.at))),
    h("ul", { class: "placement-reasons" }, line(chosenReason)),
    others.length > 0 &&
      h(
        "details",
        { class: "placement-reasons" },
        h("summary", {}, t(otherCount === 1 ? "why-here.one" : "why-here.others", { n: number(otherCount) })),
        h("ul", {}, others.map(line)),
      ),
  );
}

/** Numbers in order, with runs as ranges: "2–3, 6". */
function rangesText(numbers) {
  const ranges = [];
  for (const n of numbers.toSorted((a, b) => a - b)) {
    if (ranges.at(-1)?.[1] === n - 1) ranges.at(-1)[1] = n;
    else ranges.push([n, n]);
  }
  return ranges.map(([first, last]) => (first === last ? first : `${first}–${last}`)).join(", ");
}

const pinningFacts = ({ cpus, numa_node: n, layout }) => [
  fact(t("fact.dedicated"), rangesText(cpus), t("numa.n", { n })),
  fact(t("fact.huge-pages"), layout.huge_pages && t("huge-pages.on")),
];

/** The size that the guest has, and the one that it gets with a reboot. */
function sizeFact(vm) {
  const [present, later] = [sizeText({ vcpu: presentVcpu(vm), memory_mb: presentMemory(vm) }), sizeText(vm)];
  return fact(t("fact.size"), present, present !== later && t("restart.later", { later }));
}

const laterNote = (vm, change) => vm.restart_changes?.includes(change) && t("restart.from-next");

/** Which changes wait for a reboot. Nodes name them from feature level 3 on. */
function restartNote({ restart_changes: changes = [] }) {
  const names = changes.map((name) => findText(`restart.change.${name}`) ?? name).join(", ");
  const waiting = names && `${t("restart.waiting", { names })} `;
  return statusNote("attn", t("restart.needed"), waiting + t("restart.needed.say"));
}

/** A switch that is off is not listed. */
const switchFact = (name, isOn) => fact(t(`field.${name}`), isOn && t("switch.on"));

/** It is also shown while it is off and the guest still has it. */
function nestedFact(vm, { nested }) {
  const later = laterNote(vm, "nested");
  return fact(t("field.nested"), (nested || later) && t(nested ? "option.on" : "option.off"), later);
}

/** Where the key of its pool is, and what of it is in clear text all the same. */
function encryptionFacts({ key, clear_text: clear, clear_text_said: said }) {
  const state = t(clear.length ? "vm-encrypted.part" : "encrypted");
  return [
    ...fact(t("fact.encryption"), [`${state} · ${t(`encrypted.key.${key}`)}`, h("p", { class: "muted" }, t("encrypted.protects"))]),
    ...fact(t("vm-encrypted.clear"), clear.length > 0 && clear.map((text, n) => serverText(said[n], text))),
  ];
}

const titled = (title, content) =>
  h("section", { class: "section" }, h("div", { class: "section-head" }, h("h3", {}, title)), content);

/** The values of `field` in these rows, each once. */
const namesOf = (rows = [], field) => [...new Set(rows.map((row) => row[field]).filter(Boolean))].join(", ");

function hardwareFacts(vm, details) {
  const isoNotes = [details?.boot === "iso" && t("iso.boots"), laterNote(vm, "iso")];
  return [
    fact(t("field.plan"), vm.plan),
    sizeFact(vm),
    details?.pinning && pinningFacts(details.pinning),
    fact(t("field.cpu_model"), modelText(details?.cpu_model), laterNote(vm, "processor")),
    fact(t("col.disk"), vm.disk_gb ? `${number(vm.disk_gb)} GiB` : ""),
    fact(t("field.pool"), namesOf(details?.disks, "pool")),
    details?.encryption && encryptionFacts(details.encryption),
    fact(t("tab.network"), namesOf(details?.nics, "network")),
    fact(t("col.image"), vm.image),
    fact(t("fact.firmware"), vm.firmware?.toUpperCase(), laterNote(vm, "firmware")),
    fact(t("field.machine_type"), details?.machine_type, laterNote(vm, "processor")),
    // girginosvm does not know these of an adopted VM.
    details &&
      !vm.adopted && [
        switchFact("secure_boot", details.secure_boot),
        switchFact("tpm", details.tpm),
        nestedFact(vm, details),
        ...["os", "disk_bus", "nic_model"].map((name) =>
          fact(t(`field.${name}`), details[name] && t(`option.${details[name]}`), laterNote(vm, name)),
        ),
      ],
    fact(t("field.iso"), details?.iso, isoNotes.filter(Boolean).join(" · ")),
    fact(t("field.second_iso"), details?.second_iso, laterNote(vm, "second_iso")),
    fact(t("field.boot_disks"), details?.boot_disks, laterNote(vm, "boot_disks")),
    fact(t("field.disk_serials"), details?.disk_serials?.join(", "), laterNote(vm, "disks")),
    fact(t("field.smbios_uuid"), details?.smbios_uuid, laterNote(vm, "smbios_uuid")),
    fact(t("group.limits"), limitsText(details?.limits)),
    acceleration(vm),
  ];
}

function otherFacts(vm, details) {
  const agent = vm.state === "running" ? t(isStale(vm) ? "agent.unknown" : vm.agent ? "agent.yes" : "agent.no") : "";
  const tags = (details?.tags ?? []).map((tag) => [h("span", { class: "tag" }, tag), " "]);
  return [
    fact(t("fact.agent"), agent),
    fact(t("fact.tags"), tags.length > 0 && tags),
    fact(t("field.anti_affinity"), details?.anti_affinity),
    fact(t("fact.start-after"), details?.start_after?.join(", ")),
    switchFact("delete_protection", details?.delete_protection),
    fact(t("fact.notes"), details?.notes),
    fact(t("fact.external"), details?.external_id),
    fact(t("fact.created"), vm.created_at && time(vm.created_at)),
    fact(t("fact.id"), h("span", { class: "mono" }, vm.id)),
  ];
}

function columns(vm, details) {
  const facts = h("dl", { class: "facts pad" }, ...hardwareFacts(vm, details), otherFacts(vm, details));
  const operations = (details?.operations ?? []).slice(0, SHOWN_OPERATIONS).flatMap(operationLine);
  return [
    titled(t("vm.configuration"), facts),
    h(
      "div",
      { class: "vm-sections" },
      details?.placement?.reasons.length > 0 && placementReasons(details),
      operations.length > 0 && titled(t("sec.operations"), h("ul", { class: "ops flat" }, operations)),
    ),
  ];
}

/** Returns {element, update(vm, details), end()}. */
export function summaryTab(id) {
  const notes = h("div", { class: "vm-notes" });
  const [access, rest] = [h("div"), h("div", { class: "vm-columns" })];
  const [load, protection, ssh] = [loadSection(id), protectionSection(id), sshLine(id)];
  const ways = h("div", {}, access, ssh.element);
  return {
    element: h("div", { class: "vm-sections" }, notes, load.element, ways, protection.element, rest),
    update(vm, details) {
      const lines = [statusLine(vm), ...storageNotes(vm, details), vm.restart_needed && restartNote(vm)];
      replaceKeepingFocus(notes, lines.filter(Boolean));
      replaceKeepingFocus(access, [accessSection(vm, details)]);
      ssh.update(vm, details);
      replaceKeepingFocus(rest, columns(vm, details));
      for (const section of [load, protection]) {
        section.element.hidden = vm.ours === false;
        if (vm.ours !== false) section.update(vm, details);
      }
    },
    end() {
      load.end();
      ssh.end();
      protection.end();
    },
  };
}
