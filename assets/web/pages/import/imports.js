// The imports of VMs: how far they are, what they wait for, and the buttons to try, finish, resume and cancel them.
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { emptyState } from "../../components/empty_state.js";
import { smallButton } from "../../components/forms/fields.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { detail, line } from "../../components/lists/entry_lines.js";
import { liveAnswer } from "../../components/live_answer.js";
import { operationProgress, operationTransfer } from "../../components/progress.js";
import { stepText } from "../../components/server_messages.js";
import { stateMark } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { time } from "../../components/time.js";
import { toast } from "../../components/toast.js";
import { get } from "../../http.js";
import { bytes, duration, errorText, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { summaryLine } from "../../vm_summary.js";
import { to } from "../../router.js";
import { rowsOf, watch } from "../../store.js";
import { showScreen } from "../backup/restore_test_screen.js";
import { changeButton, described } from "../vm/vm_dialog.js";
import { CREDENTIALS, importPage, mayUseHosts, remarkLines } from "./import_frame.js";
import { blockedNote, closedNote, vmRow, vmTable } from "./import_table.js";

// The states of other objects whose shapes these have.
const SHAPES = { copying: "working", converting: "working", waiting: "attention", cancelled: "stopped" };
const hasEnded = ({ state }) => ["done", "failed", "cancelled"].includes(state);
const isFromHost = (entry) => Boolean(entry.host_key);

async function openDialog(action, key, entry, only, options = {}) {
  const summary = action === "FinishImport" && (await get(`/v1/vms/${entry.id}/summary`).catch(() => null));
  const overrides = {
    password: described("ssh-password"),
    host_key: named("import-key"),
    bandwidth_mib_s: described("import-new-bandwidth", "import-bandwidth"),
    duration_s: named("import-duration"),
  };
  return keyedDialog(action, key, entry, {
    fixed: { name: entry.id },
    shown: { name: `${entry.project}/${entry.name}` },
    details: [summaryLine(summary), (summary && blockedNote(entry)) || ""],
    formOptions: { only, overrides },
    done: () => toast(t(`${key}.said`, entry)),
    ...options,
  });
}

/** The node keeps the credentials in memory, until a restart. */
const mayNeedCredentials = ({ state, problem }) => state === "paused" || problem?.code === "import-credentials-needed";

function fieldsOfPass(entry) {
  if (!isFromHost(entry)) return [];
  const key = entry.problem?.code === "host-key-changed" ? ["host_key"] : [];
  return [...key, ...(mayNeedCredentials(entry) ? CREDENTIALS : []), "bandwidth_mib_s"];
}

function buttons(entry) {
  const pass = (state, action, key) =>
    entry.state === state &&
    (mayUseHosts() || !isFromHost(entry)) &&
    changeButton(t(key), "import.create", () => openDialog(action, key, entry, fieldsOfPass(entry)), entry.name);
  const cancel = () => openDialog("CancelImport", "import-cancel", entry, [], { danger: true, name: entry.name });
  const tryCopy = () => openDialog("TryImport", "import-try", entry, ["duration_s"]);
  return [
    entry.state === "waiting" && changeButton(t("import-try"), "import.create", tryCopy, entry.name),
    pass("waiting", "FinishImport", "import-finish"),
    pass("waiting", "ResumeImport", "import-again"),
    pass("paused", "ResumeImport", "import-resume"),
    !hasEnded(entry) && changeButton(t("import-cancel"), "import.cancel", cancel, entry.name),
  ];
}

/** How long the last passes of waiting imports should take, one after the other. */
function pauseText(entries) {
  if (!entries.every((entry) => entry.expected_pause_s)) return t("import.pause.unknown");
  const time = duration(entries.reduce((sum, entry) => sum + entry.expected_pause_s, 0));
  const text = t(entries.some((entry) => entry.pause_basis === "first-pass") ? "import.pause.first" : "import.pause", { time });
  return entries.some((entry) => entry.installs_drivers) ? `${text} ${t("import.pause.drivers")}` : text;
}

function triedInterface({ number, result, expected, answered, has_ssh, blocked }) {
  const missing = ["disconnected", "untested"].includes(result) ? [] : expected.filter((each) => !answered.includes(each));
  const sentences = [
    t(`import.tried.${result}`, { number, addresses: answered.join(", ") }),
    answered.length && t(has_ssh ? "import.tried.ssh" : "import.tried.no-ssh"),
    missing.length && t("import.tried.missing", { addresses: missing.join(", ") }),
    blocked.length && t("import.tried.blocked", { addresses: blocked.join(", ") }),
  ];
  return h("p", {}, sentences.filter(Boolean).join(" "));
}

function trialNote({ id, name, trial, trial_interfaces: results = [], interfaces = [] }) {
  // The network of a trial blocks nothing, so a guest also answers on addresses that it cannot use later.
  const tried = results.map((each) => {
    const blocked = interfaces.find(({ number }) => number === each.number)?.blocked_addresses ?? [];
    return { ...each, blocked: each.answered.filter((address) => blocked.includes(address)) };
  });
  const isReached = tried.every(({ result, blocked }) => ["answered", "dhcp", "disconnected"].includes(result) && !blocked.length);
  const shape = { running: "work", passed: isReached ? "ok" : "attn", unconfirmed: "attn", failed: "fault" }[trial?.result];
  if (!shape) return null;
  const show = () => showScreen(t("import.trial.screen", { name }), `/v1/imports/${id}/screenshot`);
  const button = trial.has_screenshot && isAllowed("vm.console") && smallButton(t("hung.screen"), show);
  return statusNote(shape, t(`import.trial.${trial.result}`), trial.problem ? errorText(trial.problem) : "", ...tried.map(triedInterface), button);
}

/** The line for all imports in progress from one host. */
function hostLine(source, entries) {
  const states = Map.groupBy(entries, (entry) => entry.state);
  const [waiting, paused] = [states.get("waiting"), entries.some(mayNeedCredentials)];
  const fields = [...new Set(entries.flatMap(fieldsOfPass))];
  const words = { name: source, pause: waiting ? pauseText(waiting) : "" };
  const open = (action, key, only, { refresh, ...options } = {}) =>
    openDialog(action, key, words, only, { fixed: { source, ...(refresh && { refresh }) }, shown: {}, ...options });
  const pass = (action, key, options) =>
    mayUseHosts() && changeButton(t(key), "import.create", () => open(action, key, fields, options), source);
  const cancel = () => open("CancelHostImport", "host-cancel", [], { danger: true, name: source.split("//")[1] });
  const counts = [...states].map(([state, { length }]) => `${t(`import.state.${state}`)}: ${length}`);
  return line(t("import.host.title", words), "", [detail(...counts), waiting && h("p", {}, words.pause)], [
    paused && pass("ResumeHostImport", "host-resume"),
    waiting && pass("FinishHostImport", "host-finish"),
    waiting && pass("ResumeHostImport", "host-again", { refresh: true }),
    changeButton(t("host-cancel"), "import.cancel", cancel, source),
  ]);
}

function hostLines(entries) {
  const ofHosts = entries.filter((entry) => !hasEnded(entry) && entry.host && entry.platform !== "physical");
  const groups = [...Map.groupBy(ofHosts, (entry) => entry.host)];
  return groups.filter(([, { length }]) => length > 1).map(([source, group]) => hostLine(source, group));
}

function progress(entry) {
  const text = t("import.waiting.say", { size: bytes(entry.copied_bytes) });
  if (entry.state === "waiting") return [h("p", {}, text, " ", pauseText([entry])), trialNote(entry)];
  const operation = SHAPES[entry.state] === "working" && rowsOf("operations").get(entry.operation);
  return operation && [detail(stepText(operation)), operationProgress(operation), detail(operationTransfer(operation))];
}

function importLine(entry, isOpen) {
  const { id, name, state, problem, remarks } = entry;
  const details = [
    detail(entry.source, bytes(entry.size_bytes), entry.node, time(entry.created_at)),
    progress(entry),
    problem && state !== "cancelled" && statusNote(state === "failed" ? "fault" : "attn", errorText(problem)),
    state === "done" && blockedNote(entry),
    remarks.length > 0 &&
      !["failed", "cancelled"].includes(state) &&
      h("details", { "data-import": id, open: isOpen }, h("summary", {}, t("import.remarks")), remarkLines(remarks)),
  ];
  const title = state === "done" ? h("a", { class: "link", href: to("machines", id) }, name) : name;
  return line(title, stateMark(SHAPES[state] ?? state, t(`import.state.${state}`)), details, buttons(entry));
}

function changeDialog(action, key, entry, fixed, formOptions) {
  const shown = { vm: `${entry.project}/${entry.name}` };
  return keyedDialog(action, key, entry, { fixed: { vm: entry.id, ...fixed }, shown, formOptions, done: () => toast(t(`${key}.said`, entry)) });
}

function addressCell(entry) {
  const ofInterface = (nic) => {
    const blocked = nic.blocked_addresses.find((address) => !address.includes(":"));
    const options = { only: ["address"], overrides: { address: described("import-new-address") }, preset: { address: blocked ?? "" } };
    const open = () => changeDialog("ChangeInterface", "import-readdress", entry, { number: nic.number }, options);
    return h(
      "div",
      {},
      h("p", { class: "strong" }, nic.addresses.join(", ") || t("import.any-address")),
      detail(t("import.interface", { n: nic.number }), nic.network),
      nic.is_unconfirmed && statusNote("attn", "", t(entry.guest_network?.state === "pending" ? "import.not-read" : "import.unconfirmed")),
      nic.addresses.some((address) => !address.includes(":")) &&
        changeButton(t("import-readdress"), "vm.change", open, `${entry.name}, ${t("import.interface", { n: nic.number })}`),
    );
  };
  return [entry.interfaces.map(ofInterface), blockedNote(entry)];
}

function firewallCell(entry) {
  if (!entry.firewall) return "";
  const options = { only: ["name"], overrides: { name: described("firewall", "default-firewall") }, preset: { name: "ssh-only" } };
  const open = () => changeDialog("SetPreset", "import-firewall", entry, {}, options);
  return [
    h("p", { class: "strong" }, t(entry.firewall === "custom" ? "import.own-rules" : `option.${entry.firewall}`)),
    !entry.accepts_connections && closedNote(),
    changeButton(t("import-firewall"), "firewall.change", open, entry.name),
  ];
}

/** The page. Imports in progress come first, then the newest. */
export function importsPage() {
  let entries = null;
  const list = h("div", {}, h("p", { class: "secondary" }, t("loading")));
  const failure = h("p", { class: "err", role: "alert", hidden: true });

  function draw() {
    if (!entries) return;
    const open = [...list.querySelectorAll("details[open]")].map(({ dataset }) => dataset.import);
    const lineOf = (entry) => importLine(entry, open.includes(entry.id));
    const listOf = (lines) => lines.length > 0 && h("ul", { class: "lines" }, lines);
    const rows = entries.filter((entry) => !hasEnded(entry)).map((entry) => vmRow(listOf([lineOf(entry)]), addressCell(entry), firewallCell(entry)));
    const parts = [listOf(hostLines(entries)), rows.length > 0 && vmTable(rows), listOf(entries.filter(hasEnded).map(lineOf))];
    const next = entries.length ? h("div", {}, parts) : emptyState(t("imports.none"), t("import.say"));
    if (!next.isEqualNode(list.firstChild)) replaceKeepingFocus(list, [next]);
  }

  const answer = liveAnswer(
    "/v1/imports?limit=1000&sort=-created_at",
    ["vm_task", "ended_import", "lease", "lease6", "firewall", "network"],
    ({ items }) => {
      entries = items.sort((a, b) => hasEnded(a) - hasEnded(b) || b.created_at.localeCompare(a.created_at));
      failure.hidden = true;
      draw();
    },
    ({ message }) => Object.assign(failure, { textContent: message, hidden: false }),
  );
  const stop = watch("operations", draw);
  const create = to("machines", "imports", "new");
  return importPage({
    title: t("imports.title"),
    text: t("imports.say"),
    button: isAllowed("import.create") && h("a", { class: "btn compact primary", href: create }, t("import.title")),
    body: [failure, list],
    end() {
      answer.end();
      stop();
    },
  });
}
