// Finds actions on VMs and nodes for the command palette: "shut down web" finds the action and its VM.
import { icon } from "../components/dom.js";
import { hasAllWords } from "../components/frame/search_words.js";
import { t } from "../i18n.js";
import { isAllowed, isAllowedEverywhere } from "../permissions.js";
import { go } from "../router.js";
import { rowsOf } from "../store.js";
import { canRecover, recoverVm } from "./incident/recovery.js";
import { nodeActions } from "./node/node_actions.js";
import { adopt, canStart, migrate, powerOff, reboot, shutDown, start } from "./vm/vm_actions.js";
import { vmAddress } from "./vm/vm_navigation.js";
import { changeSettings, cloneVm } from "./vm/vm_settings.js";
import { createSnapshot } from "./vm/vm_snapshots.js";

export { askServer, findGroups } from "./palette_objects.js";
export { furtherPages } from "./palette_pages.js";

const MIN_ACTION_LENGTH = 3;

// The actions on a VM: text, icon, permission, English words that find it in each language, and when it is possible.
const VM_ACTIONS = [
  ["stop", "power", "vm.power", "shut down stop", shutDown, (vm) => vm.state === "running"],
  ["off", "power", "vm.power", "power off", powerOff, (vm) => vm.state === "running"],
  ["reboot", "reboot", "vm.power", "reboot", reboot, (vm) => vm.state === "running"],
  ["start", "start", "vm.power", "start", start, canStart],
  ["migrate", "right", "vm.migrate", "migrate move", migrate, (vm) => isSettled(vm) && rowsOf("nodes").size > 1],
  ["recover", "backups", "restore.vms", "recover restore", recoverVm, canRecover],
  ["snapshot-create", "plus", "vm.snapshot", "snapshot", createSnapshot, (vm) => isSettled(vm)],
  ["clone", "copy", "vm.create", "clone", cloneVm, (vm) => isSettled(vm)],
  ["vm-set", "settings", "vm.change", "edit resize rename", changeSettings, (vm) => isSettled(vm)],
];
// The tabs and sections of a VM's page, with their icons and permissions.
const VM_TABS = [
  ["console", "console", "vm.console"],
  ["serial", "console", "vm.console"],
  ["graphs", "overview"],
  ["traffic", "network"],
  ["availability", "overview"],
  ["hardware", "nodes"],
  ["disks", "storage"],
  ["network", "network"],
  ["firewall", "network"],
  ["snapshots", "copy"],
  ["backups", "backups"],
  ["exports", "down"],
  ["protection", "replicas"],
  ["schedules", "operations"],
  ["devices", "nodes"],
  ["start-order", "operations"],
  ["events", "events"],
];

const isSettled = (vm) => ["running", "stopped", "hibernated"].includes(vm.state);
const withoutEllipsis = (text) => text.replace("…", "");

// All that this user may do with VMs: {icon, text, words, run(vm), isPossible(vm), isWrite, needsName}.
function vmActions() {
  const writeAction = ([key, icon, permission, words, run, isPossible]) =>
    isAllowed(permission, "") && { icon, permission, text: withoutEllipsis(t(key)), words, run, isPossible, isWrite: true };
  const tab = ([name, icon, permission]) =>
    isAllowed(permission, "") && {
      icon,
      permission,
      text: t(`tab.${name}`),
      words: name,
      run: (vm) => go(vmAddress(vm.id, name)),
      isPossible: () => true,
      needsName: permission === undefined, // "backups" alone means the page of all backups
    };
  const ofManaged = [...VM_ACTIONS.map(writeAction), ...VM_TABS.map(tab)]
    .filter(Boolean)
    .map((action) => ({ ...action, isPossible: (vm) => vm.ours !== false && isAllowed(action.permission, vm.project) && action.isPossible(vm) }));
  const adoption = writeAction(["adopt", "check", "vm.create", "adopt", adopt, (vm) => vm.ours === false]);
  return isAllowedEverywhere("vm.create") ? [...ofManaged, adoption] : ofManaged;
}

// Everything that has a name and actions: [name, location, actions()]. Nodes are few and come first.
function actionTargets() {
  const ofVms = vmActions();
  const ofNode = (node) =>
    nodeActions(node).map((action) => ({ ...action, text: withoutEllipsis(action.text), isWrite: true }));
  const ofVm = (vm) =>
    ofVms.filter((action) => action.isPossible(vm)).map((action) => ({ ...action, action: () => action.run(vm) }));
  return {
    nodes: [...rowsOf("nodes").values()].map((node) => [node.name, "", () => ofNode(node)]),
    vms: [...rowsOf("vms").values()].map((vm) => [vm.name, vm.node, () => ofVm(vm)]),
    isVmAction: (query) =>
      ofVms.some(({ text, words, needsName }) => !needsName && hasAllWords(`${text} ${words}`, query)),
  };
}

/** At most `limit` lines of the palette for `query`, which is in lower case. */
export function findActions(query, limit) {
  if (query.length < MIN_ACTION_LENGTH) return [];
  const terms = query.split(/\s+/);
  const { nodes, vms, isVmAction } = actionTargets();
  // Without a name, "power off" finds the VMs that can be powered off. A whole name excludes the longer
  // ones: "start web1" must not start web10 because web1 runs already.
  const isTyped = ([name]) => terms.includes(name.toLowerCase());
  const isNamed = ([name]) => terms.length > 1 && terms.some((term) => name.toLowerCase().includes(term));
  const targets = [...nodes, ...(isVmAction(query) ? vms : vms.filter(isNamed))];
  const typed = targets.filter((target) => isNamed(target) && isTyped(target));
  const lines = [];
  for (const target of typed.length ? typed : targets) {
    const [name, location, actionsOf] = target;
    for (const { icon: iconName, text, words = "", action, isWrite, needsName, needsWholeName } of actionsOf()) {
      if (needsWholeName && !typed.length) continue;
      const isFound = isNamed(target)
        ? hasAllWords(`${text} ${words} ${name}`, query)
        : !needsName && hasAllWords(`${text} ${words}`, query);
      if (isFound) lines.push({ mark: icon(iconName), text, target: name, detail: "", end: location, action, isWrite });
    }
    if (lines.length >= limit) break;
  }
  return lines.slice(0, limit);
}
