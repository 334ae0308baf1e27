// What protects a VM: its firewall, snapshots, backups and failover. Each leads to the tab that changes it.
import { h, shape } from "../../components/dom.js";
import { liveAnswer } from "../../components/live_answer.js";
import { translatedElement } from "../../components/server_messages.js";
import { statusKind, statusText } from "../../components/status.js";
import { time } from "../../components/time.js";
import { protectionOf, protectionState } from "../../failover_state.js";
import { findText, number, t } from "../../i18n.js";
import { seesCluster } from "../../permissions.js";
import { loadState } from "../../store.js";
import { path } from "./vm_actions.js";
import { tabAddress } from "./vm_navigation.js";

// Each function below returns [shape, state, note]. An answer is undefined while it loads, and null after a failure.
const withoutAnswer = (answer) => ["unknown", answer === null ? statusText("unknown") : t("loading")];

function firewallState(firewall) {
  if (!firewall) return withoutAnswer(firewall);
  const { state, preset, policy, node } = firewall;
  const isOpen = !firewall.rules.length || preset === "open";
  if (state !== "active") {
    const kind = { pending: "work", failed: "fault" }[state] ?? "unknown";
    return [kind, t(`protection.firewall.${state}`), t(`fw.state.${state}`, { node })];
  }
  if (isOpen) return ["stop", t("vm-protection.off"), t("protection.firewall.open")];
  const counts = { rules: number(policy.rules.length), groups: number(policy.groups.length) };
  return ["ok", t("vm-protection.on"), findText(`option.${preset}`) ?? t("protection.firewall.own", counts)];
}

function snapshotState(snapshots) {
  if (!snapshots) return withoutAnswer(snapshots);
  const newest = snapshots.items.at(-1);
  if (!newest) return ["stop", t("vm-protection.none")];
  return ["ok", number(snapshots.items.length), [`${t("vm-protection.newest")} `, time(newest.created_at)]];
}

function backupState(answer) {
  const status = answer?.items[0];
  if (!status) return withoutAnswer(answer && null);
  const { state, last_backup_at: lastAt, destination_problem: problem } = status;
  const newest = lastAt ? [`${t("vm-protection.newest")} `, time(lastAt)] : t("vm-backups.never");
  const note = problem ? translatedElement(status.destination_problem_said, problem) : newest;
  if (state === "ok") return [problem ? "attn" : "ok", t("vm-backups.recent"), note];
  return [statusKind(state), t(`backups.status.${state}`), note];
}

function failoverState(vm) {
  if (!loadState("protections").loaded) return withoutAnswer(loadState("protections").problem ? null : undefined);
  if (!protectionOf(vm)) return ["stop", t("switch.off"), t("vm-failover.off")];
  const [state, { standby }] = [protectionState(vm), protectionOf(vm)];
  return [statusKind(state), statusText(state), standby && t("vm-failover.standby", { node: standby })];
}

/** Returns {element, update(vm), end()}. Nothing is requested before the first `update`. */
export function protectionSection(id) {
  let vm = null;
  let sources = null;
  const answers = {};
  const tiles = [
    ["firewall", "tab.firewall", () => firewallState(answers.firewall)],
    ["snapshots", "tab.snapshots", () => snapshotState(answers.snapshots)],
    ["backups", "tab.backups", () => backupState(answers.backups)],
    ...(seesCluster() ? [["disks", "vm-failover", () => failoverState(vm)]] : []),
  ].map(([tab, title, read]) => ({ tab, title, read, link: h("a", { class: "vm-tile" }) }));

  function draw() {
    for (const { tab, title, read, link } of tiles) {
      const [kind, state, note] = read();
      link.href = tabAddress(id, tab);
      link.replaceChildren(
        h("span", { class: "label" }, t(title)),
        h("span", { class: `state ${kind}` }, shape(kind), state),
        h("span", { class: "muted small" }, note),
      );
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
      h("div", { class: "vm-tiles" }, ...tiles.map(({ link }) => link)),
    ),
    update(next) {
      vm = next;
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
