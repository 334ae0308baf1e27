// The dialogs that the buttons of the checklist open. Most belong to other pages, and are loaded when they are needed.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { get } from "../../http.js";
import { lazyModule } from "../../lazy_modules.js";
import { go, to } from "../../router.js";

const load = (file) => lazyModule(`pages/${file}.js`).load();
const getNamed = (list, name) => get(`/v1/${list}/${encodeURIComponent(name)}`);

const createPolicy = async (destination) => (await load("backup/policies")).createPolicy({ destination, isGuided: true });
const saveKey = async (id) => (await load("backup/recovery_key")).saveAndConfirmKey(id);

/** A second factor is set up by its owner. One who has it sees who lacks it. */
async function addSecondFactor() {
  const account = await get("/v1/auth/whoami");
  if (account.second_factor || !account.uses_password) return go(to("settings", "users"));
  (await load("access/second_factor")).setUp(() => {});
}

/** A rule is switched on with the values of a new cluster. */
const switchOn = (action, key, fixed) => () =>
  keyedDialog(action, `checklist.${key}`, {}, { fixed, formOptions: { only: [] } });

/** What each step does, given its subject. */
export const STEPS = {
  "add-destination": async () => (await load("backup/destinations")).addDestination(createPolicy),
  "scan-destination": async (name) => (await load("backup/destinations")).scan(await getNamed("backup-destinations", name)),
  "test-destination": async (name) => (await load("backup/destinations")).test(await getNamed("backup-destinations", name)),
  "create-policy": createPolicy,
  "run-policy": async (name) => (await load("backup/policies")).runPolicy(await getNamed("backup-policies", name)),
  "confirm-key": saveKey,
  "confirm-new-key": saveKey,
  async "rotate-key"() {
    const { items } = await get("/v1/backup-keys");
    (await load("backup/recovery_key")).rotate(items[0]);
  },
  "test-restore": async (id) => (await load("backup/vm_backup_actions")).testRestore(await getNamed("vm-backups", id)),
  "add-channel": async () => (await load("alert/channels")).addAndTestChannel(),
  "test-channel": async (name) => (await load("alert/channels")).test(await getNamed("alert-channels", name)),
  "protect-vms": async () => (await load("ha/protect_vms")).protectVms({ arms: true }),
  "arm-failover": async () => (await load("ha/failover_actions")).switchFailover("arm"),
  "add-second-factor": addSecondFactor,
  async "run-acceptance-test"() {
    const { public_networks: networks } = await get("/v1/selftest/cluster?brief=true");
    (await load("cluster/selftest")).start(networks);
  },
  "delay-deletions": switchOn("SetDeletionRules", "delay", { keep: "7d", admin_only: true }),
  "confirm-keys-first": switchOn("SetKeyRotation", "keys", { confirm_first: true }),
  "make-contracts-strict": switchOn("ChangePortal", "contracts", { strict_contracts: true }),
  "set-default-quota": async () => (await load("usage/quota")).editDefaultQuota(),
  "switch-on-safeguard": async (name) => (await load("safeguard/safeguards")).switchSafeguard({ name }, true),
};

/** Ask why the line `line` is dismissed. */
export const dismiss = (line, title) =>
  keyedDialog(
    "DismissChecklistLine",
    "checklist.dismiss",
    { title },
    {
      fixed: { line },
      extraFields: { why: { type: "string", maxLength: 200, ...named("checklist-why") } },
      isReady: ({ why = "" }) => why.trim() !== "",
    },
  );

/** Ask whether the line `line` counts again. */
export const restore = (line, title) =>
  keyedDialog("RestoreChecklistLine", "checklist.restore", { title }, { fixed: { line } });
