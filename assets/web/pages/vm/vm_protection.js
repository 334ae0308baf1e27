// What protects a VM: its firewall, failover, backups and snapshots. Each tile leads to its tab, and one that is off has a button.
import { replaceKeepingFocus } from "../../components/detail_panel.js";
import { h, shape } from "../../components/dom.js";
import { liveAnswer } from "../../components/live_answer.js";
import { translatedElement } from "../../components/server_messages.js";
import { statusKind, statusText } from "../../components/status.js";
import { time } from "../../components/time.js";
import { findText, number, t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { isAllowed } from "../../permissions.js";
import { path } from "./vm_actions.js";
import { changeButton, linkButton, showFailure } from "./vm_dialog.js";
import { tabAddress } from "./vm_navigation.js";
import { protectButton, protectionTexts } from "./vm_protect.js";

const snapshotDialogs = lazyModule("pages/vm/vm_snapshots.js");
const backupDialogs = lazyModule("pages/backup/vm_backup_actions.js");
const policyDialogs = lazyModule("pages/backup/policy_choice.js");

/** A button that calls the export `name` of a lazy module with the VM. */
const dialogButton = (vm, key, permission, module, name) =>
  !vm.adopted && changeButton(t(key), permission, () => module.load().then((dialogs) => dialogs[name](vm)).catch(showFailure));

// Each function below returns [shape, state, note, button]. An answer is undefined while it loads, and null after a failure.
const withoutAnswer = (answer) => ["unknown", answer === null ? statusText("unknown") : t("loading")];

function firewallState(vm, firewall) {
  if (!firewall) return withoutAnswer(firewall);
  const { state, preset, policy, node } = firewall;
  const isOpen = !firewall.rules.length || preset === "open";
  if (state !== "active") {
    const kind = { pending: "work", failed: "fault" }[state] ?? "unknown";
    return [kind, t(`protection.firewall.${state}`), t(`fw.state.${state}`, { node })];
  }
  const button = linkButton(t(isOpen ? "protection.firewall.restrict" : "protection.firewall.allow"), tabAddress(vm.id, "firewall"), "firewall.change");
  if (isOpen) return ["stop", t("incoming.open"), t("protection.firewall.open"), button];
  if (preset === "locked") return ["stop", t("incoming.locked"), t("protection.firewall.locked"), button];
  const counts = { rules: number(policy.rules.length), groups: number(policy.groups.length) };
  return ["ok", findText(`incoming.${preset}`) ?? t("incoming.custom"), findText(`incoming.${preset}.ports`) ?? t("protection.firewall.own", counts)];
}

function snapshotState(vm, snapshots) {
  if (!snapshots) return withoutAnswer(snapshots);
  const newest = snapshots.items.at(-1);
  if (!newest) return ["stop", t("vm-protection.none"), "", dialogButton(vm, "snapshot-create", "vm.snapshot", snapshotDialogs, "createSnapshot")];
  return ["ok", number(snapshots.items.length), [`${t("vm-protection.newest")} `, time(newest.created_at)]];
}

function backupState(vm, answer) {
  const status = answer?.items[0];
  if (!status) return withoutAnswer(answer && null);
  const { state, last_backup_at: lastAt, destination_problem: problem } = status;
  const newest = lastAt ? [`${t("vm-protection.newest")} `, time(lastAt)] : t("vm-backups.never");
  const note = problem ? translatedElement(status.destination_problem_said, problem) : newest;
  if (state === "ok") return [problem ? "attn" : "ok", t("vm-backups.recent"), note];
  const button =
    state === "no-policy" && isAllowed("backuppolicy.change")
      ? dialogButton(vm, "policy-choose", "backuppolicy.change", policyDialogs, "choosePolicy")
      : ["no-policy", "overdue"].includes(state) && dialogButton(vm, "backup-run", "vmbackup.create", backupDialogs, "backUp");
  return [statusKind(state), t(`backups.status.${state}`), note, button];
}

/** Returns {element, update(vm, details), end()}. Nothing is requested before the first `update`. */
export function protectionSection(id) {
  let [vm, details, sources] = [null, null, null];
  const answers = {};
  const failoverState = () => {
    const [kind, state, note] = protectionTexts(vm, details);
    return [kind, state, note, protectButton(vm, details)];
  };
  const tiles = [
    ["firewall", "field.incoming", () => firewallState(vm, answers.firewall)],
    ["protection", "tab.protection", failoverState],
    ["backups", "tab.backups", () => backupState(vm, answers.backups)],
    ["snapshots", "tab.snapshots", () => snapshotState(vm, answers.snapshots)],
  ].map(([tab, title, read]) => ({ tab, title, read, link: h("a", { class: "vm-tile" }), action: h("div") }));

  function draw() {
    for (const { tab, title, read, link, action } of tiles) {
      const [kind, state, note, button] = read();
      link.href = tabAddress(id, tab);
      link.replaceChildren(
        h("span", { class: "label" }, t(title)),
        h("span", { class: `state ${kind}` }, shape(kind), state),
        h("span", { class: "muted small" }, note),
      );
      replaceKeepingFocus(action, button ? [button] : []);
    }
  }

  function follow(name, from, tables) {
    const show = (answer) => {
      answers[name] = answer;
      draw();
    };
    return liveAnswer(from, tables, show, () => show(null));
  }

  const backupQuery = new URLSearchParams({ with_ok: "true", filter: `id=${id}` });
  return {
    element: h(
      "section",
      { class: "section vm-protection" },
      h("div", { class: "section-head" }, h("h3", {}, t("vm-protection"))),
      h("div", { class: "vm-tiles" }, ...tiles.map(({ link, action }) => h("div", { class: "vm-tile-box" }, link, action))),
    ),
    update(...latest) {
      [vm, details] = latest;
      sources ??= [
        follow("firewall", path(vm, "firewall"), ["firewall", "firewall_found", "security_group", "node_away"]),
        follow("snapshots", path(vm, "snapshots"), ["snapshot"]),
        follow("backups", `/v1/backup-status?${backupQuery}`, ["vm_backup", "backup_run", "backup_policy", "destination_contact"]),
      ];
      draw();
    },
    end: () => sources?.forEach((source) => source.end()),
  };
}
