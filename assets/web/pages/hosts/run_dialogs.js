// The dialogs that upgrade, reboot and power off hosts.
import { members } from "../../cluster_state.js";
import { named } from "../../components/forms/keyed_dialog.js";
import { t } from "../../i18n.js";
import { go, to } from "../../router.js";
import { hasNodes, nodeChoice, timeControl } from "./controls.js";
import { planDialog } from "./plan_dialog.js";

// Besides the default, each is a flag of the request.
const SCOPES = ["all", "security", "reboot_only"];
const showRun = () => go(to("updates", "hosts"));

/** `chosen`: the names of the nodes that are chosen at first; all without it. */
export function upgradeHosts(chosen = undefined) {
  const nodes = nodeChoice(members().map((member) => member.name).sort(), chosen);
  const choices = SCOPES.map((scope) => [scope, t(`hostplan.scope.${scope}`)]);
  planDialog("UpgradeHosts", "host-upgrade", {
    only: ["nodes", "scope", "exclude", "at", "stop_unmovable"],
    extraFields: { scope: named("run-scope", { choices, default: "all" }) },
    overrides: { nodes: nodes.field, exclude: named("run-exclude"), at: named("run-at", { control: timeControl }) },
    adjust: ({ scope, exclude = [], ...others }) => ({
      ...nodes.adjust(others),
      ...(scope && { [scope]: true }),
      ...(exclude.length > 0 && { exclude: exclude.flatMap((line) => line.split(/[\s,;]+/)).filter(Boolean) }),
    }),
    isComplete: (values) => hasNodes(values) && values.at !== null,
    afterwards: showRun,
  });
}

const shutDown = (action, key, name, danger) =>
  planDialog(action, key, { words: { name }, fixed: { node: name }, only: ["stop_unmovable"], danger, afterwards: showRun });

/** What can be done with the host of a node, as items for `moreMenu`. */
export const hostActions = (name) => [
  ["host-upgrade.one", "host.manage", () => upgradeHosts([name])],
  ["host-reboot", "host.manage", () => shutDown("RebootHost", "host-reboot", name, false)],
  ["host-poweroff", "host.manage", () => shutDown("PowerOffHost", "host-poweroff", name, true), true],
];
