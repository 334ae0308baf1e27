// Finds actions on VMs and nodes for the command palette: "shut down web" finds the action and its VM.
import { icon } from "../components/dom.js";
import { t } from "../i18n.js";
import { isAllowed } from "../permissions.js";
import { go, to } from "../router.js";
import { rowsOf } from "../store.js";
import { nodeActions } from "./node/node_actions.js";
import { adopt, canStart, powerOff, reboot, shutDown, start } from "./vm/vm_actions.js";

const MIN_ACTION_LENGTH = 3;

const withoutEllipsis = (text) => text.replace("…", "");

// Actions that are possible on a VM now: {icon, text, action, isWrite}. Those with `isWrite` need a quorum.
function vmActions(vm) {
  const writeAction = (icon, key, action) => ({
    icon,
    text: withoutEllipsis(t(key)),
    action: () => action(vm),
    isWrite: true,
  });
  if (vm.ours === false) return isAllowed("vm.create") ? [writeAction("check", "adopt", adopt)] : [];
  const power =
    vm.state === "running"
      ? [
          writeAction("power", "stop", shutDown),
          writeAction("power", "off", powerOff),
          writeAction("reboot", "reboot", reboot),
        ]
      : canStart(vm)
        ? [writeAction("start", "start", start)]
        : [];
  return [
    ...(isAllowed("vm.power") ? power : []),
    ...(isAllowed("vm.console")
      ? [{ icon: "console", text: t("tab.serial"), action: () => go(to("machines", vm.id, "serial")) }]
      : []),
    { icon: "events", text: t("tab.history"), action: () => go(to("machines", vm.id, "history")) },
  ];
}

// Everything that has a name and actions. Nodes are few and come first.
function* actionTargets() {
  for (const node of rowsOf("nodes").values())
    yield [
      node.name,
      "",
      () => nodeActions(node).map((action) => ({ ...action, text: withoutEllipsis(action.text), isWrite: true })),
    ];
  for (const vm of rowsOf("vms").values()) yield [vm.name, vm.node, () => vmActions(vm)];
}

/** At most `limit` lines of the palette for `query`, which is in lower case. */
export function findActions(query, limit) {
  const terms = query.split(/\s+/);
  // One word is a name or an action: "reboot" finds the VMs that can be rebooted.
  const isAction = terms.length === 1 && query.length >= MIN_ACTION_LENGTH;
  const lines = [];
  for (const [name, location, actionsOf] of isAction || terms.length > 1 ? actionTargets() : []) {
    if (!isAction && !terms.some((term) => name.toLowerCase().includes(term))) continue;
    for (const { icon: iconName, text, action, isWrite } of actionsOf()) {
      const searched = (isAction ? text : `${text} ${name}`).toLowerCase();
      if (terms.every((term) => searched.includes(term)))
        lines.push({ mark: icon(iconName), text, target: name, detail: "", end: location, action, isWrite });
    }
    if (lines.length >= limit) break;
  }
  return lines.slice(0, limit);
}
