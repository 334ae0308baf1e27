// Makes, restores, verifies, protects and deletes backups of VMs.
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { moreMenu } from "../../components/lists/entry_lines.js";
import { toast } from "../../components/toast.js";
import { get, send } from "../../http.js";
import { bytes, dateTime, loadTexts, t, translateMessage } from "../../i18n.js";
import { isAllowed, isAllowedEverywhere } from "../../permissions.js";
import { rowsOf } from "../../store.js";
import { canRecover, recoverVm, RECOVER_PERMISSION } from "../incident/recovery.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { withDestinations } from "./backup_dialog.js";
import { browseFiles } from "./backup_files.js";
import { showTestScreen } from "./restore_test_screen.js";

const path = (backup, verb) => `/v1/vm-backups/${encodeURIComponent(backup.id)}/${verb}`;
const wordsOf = (backup) => ({ name: backup.vm_name, time: dateTime(backup.taken_at), place: backup.destination });

const dialogFor = (backup, action, key, { fixed = {}, ...options } = {}) =>
  keyedDialog(action, key, wordsOf(backup), { fixed: { backup: backup.id, ...fixed }, ...options });

/** Which disks a backup lacks, or an empty text. */
export const excludedText = ({ excluded_disks: numbers = [] }) =>
  numbers.length > 0 ? t("backup.excluded.say", { disks: numbers.map((n) => t("disk.n", { n })).join(", ") }) : "";

/** Open the dialog that backs up a VM: {id, name}. */
export const backUp = (vm) =>
  withDestinations((choices) =>
    keyedDialog("RunVmBackup", "backup-run", vm, {
      fixed: { vm: vm.id },
      shown: { vm: vm.name },
      formOptions: {
        preset: { destination: choices[0][0] },
        overrides: {
          destination: named("destination", { choices }),
          bandwidth_mib_s: named("bandwidth", { "x-unit": "MiB/s" }),
          verify: named("backup-verify-new"),
          full: named("backup-full"),
        },
      },
    }),
  );

/** What a restore would do differently from the backup. `load(values)` asks the server again. */
function restoreRemarks(backup) {
  const element = h("span", { class: "remarks", role: "status" });
  let lastQuery = null;
  async function load({ name, node, pool, replace, other_customer, despite_disks, networks = [], disks = [] }) {
    const fields = Object.entries({ name, node, pool, replace, other_customer, despite_disks, networks: networks.join(), disks: disks.join() });
    const query = String(new URLSearchParams(fields.filter(([, value]) => value)));
    if (query === lastQuery) return;
    lastQuery = query;
    // What is wrong with the values is shown when they are sent.
    const { remarks = [], summary } = await get(`${path(backup, "restore")}?${query}`).catch(() => ({}));
    const sentence = summary ? (await import("../../vm_summary.js")).summaryLine(summary) : "";
    if (query !== lastQuery) return;
    element.replaceChildren(sentence, ...remarks.map((remark) => h("span", {}, translateMessage(remark) ?? remark.says)));
  }
  return { element, load };
}

/** A select for each network that the VM had: {fields, toPairs(values)}, which replaces their values by `networks`. */
async function networkChoices(backup) {
  const [preview, networks] = await Promise.all([get(path(backup, "restore")), get("/v1/networks?limit=500")]);
  const originals = preview.original_networks ?? [];
  const choices = networks.items.map(({ name, cidr }) => [name, [name, cidr].filter(Boolean).join(" · ")]);
  const fieldOf = (name) =>
    named("restore-networks", {
      type: "string",
      default: name,
      labelText: t("field.restore-networks", { name }),
      choices: choices.some(([each]) => each === name)
        ? choices
        : [[name, t("backup-restore.no-network", { name })], ...choices],
    });
  const fields = Object.fromEntries(originals.map((name, n) => [`network_${n}`, fieldOf(name)]));
  function toPairs(values) {
    const chosen = originals.map((name, n) => [name, values[`network_${n}`] ?? name]);
    const pairs = chosen.filter(([old, now]) => old !== now).map((pair) => pair.join("="));
    const others = Object.entries(values).filter(([name]) => !(name in fields));
    return { ...Object.fromEntries(others), ...(pairs.length > 0 && { networks: pairs }) };
  }
  return { fields, toPairs, isOfOtherCustomer: preview.other_customer, hasNewerDisks: preview.refused?.endsWith("(disks-intact)") };
}

/** The field that allows a backup of another customer, if one is needed. */
const consent = (isNeeded) => (isNeeded ? ["other_customer"] : []);

/** The VM of a backup, if its node is unreachable and this user could recover it. */
const strandedVm = (backup) => [rowsOf("vms").get(backup.vm)].find((vm) => vm && canRecover(vm));

/** A note that leads from the dialog of a restore to the recovery, which is what the user probably wants. */
async function recoveryOffer(backup) {
  const vm = strandedVm(backup);
  if (!vm) return "";
  await loadTexts("incident");
  const recover = () => {
    offer.closest("dialog").close();
    recoverVm(vm, backup.id);
  };
  const offer = h("span", { class: "recovery-offer" }, t("recover.instead"), changeButton(t("recover"), RECOVER_PERMISSION, recover));
  return offer;
}

async function restoreAsNew(backup) {
  const remarks = restoreRemarks(backup);
  const networks = await networkChoices(backup).catch((problem) => void toast(problem.message, "fault"));
  if (!networks) return;
  const text = t(backup.vm_exists ? "backup-restore.say" : "backup-restore.say.deleted", wordsOf(backup));
  dialogFor(backup, "RestoreBackup", "backup-restore", {
    text: [await recoveryOffer(backup), text, networks.hasNewerDisks ? ` ${t("backup-restore.newer-disks")}` : "", remarks.element],
    extraFields: networks.fields,
    adjust: networks.toPairs,
    formOptions: {
      only: ["name", "node", "pool", ...Object.keys(networks.fields), "start", "live", ...consent(networks.isOfOtherCustomer && !backup.vm_exists), ...(networks.hasNewerDisks ? ["despite_disks"] : [])],
      preset: { name: backup.vm_exists ? `${backup.vm_name.slice(0, 54)}-restored` : backup.vm_name },
      onChange: (values) => remarks.load(networks.toPairs(values)),
      overrides: {
        pool: { "x-form": { hint: "restore-pool", empty: "backup-restore.same-pool" } },
        start: named("restore-start"),
        live: named("restore-live"),
        despite_disks: named("site-despite_disks"),
      },
    },
  });
}

async function restoreInPlace(backup) {
  if (strandedVm(backup)) return recoverVm(strandedVm(backup), backup.id);
  const details = await get(`/v1/vm-backups/${encodeURIComponent(backup.id)}`).catch(showFailure);
  if (!details?.disks) return;
  const preview = await get(`${path(backup, "restore")}?replace=true`).catch(() => ({}));
  const remarks = restoreRemarks(backup);
  const choices = details.disks.map(({ number: n, size_bytes: size }) => [`${n}`, `${t("disk.n", { n })} · ${bytes(size)}`]);
  const disk = named("restore-disk", { type: "string", default: "all", choices: [["all", t("backup-replace.all")], ...choices] });
  const toDisks = ({ disk: chosen = "all", ...others }) => ({ ...others, ...(chosen !== "all" && { disks: [Number(chosen)] }) });
  dialogFor(backup, "RestoreBackup", "backup-replace", {
    fixed: { replace: true },
    danger: true,
    name: backup.vm_name,
    text: [t("backup-replace.say", wordsOf(backup)), remarks.element],
    extraFields: { disk },
    adjust: toDisks,
    formOptions: {
      only: ["disk", "pool", "start", ...consent(preview.other_customer)],
      onChange: (values) => remarks.load({ ...toDisks(values), replace: true }),
      overrides: {
        pool: { "x-form": { hint: "restore-pool", empty: "backup-replace.same-pool" } },
        start: { "x-form": { label: "restore-start", hint: "replace-start" } },
      },
    },
  });
}

const verify = (backup) => dialogFor(backup, "VerifyVmBackup", "backup-verify", { formOptions: { only: [] } });

/** Ask whether to run a restore test of a backup. */
export const testRestore = (backup) =>
  dialogFor(backup, "VerifyVmBackup", "backup-test", {
    fixed: { boot: true },
    formOptions: { overrides: { boot_timeout_s: named("boot-timeout", { "x-unit": "s" }) } },
  });

const protect = (backup) =>
  send("POST", path(backup, "protect"), { off: backup.protected }).then(({ differs_at: names }) => {
    if (!names) toast(t(backup.protected ? "backup-unprotect.said" : "backup-protect.said"));
    else if (backup.protected) toast(t("backup-unprotect.said-partly", { names }));
    else toast(t("backup-protect.said-partly", { names }), "attn");
  }, showFailure);

const remove = (backup) => dialogFor(backup, "RemoveVmBackup", "backup-delete", { danger: true, name: backup.vm_name });

/** The buttons for a backup. One that is being made or deleted has none. */
export function backupButtons(backup) {
  if (!["complete", "damaged"].includes(backup.state) || !isAllowed("vmbackup.restore", backup.project)) return [];
  const label = dateTime(backup.taken_at);
  const mayDelete = !backup.policy || isAllowedEverywhere("vmbackup.delete");
  const isIntact = backup.state === "complete";
  return [
    isIntact && changeButton(t("backup-restore"), "vmbackup.restore", () => restoreAsNew(backup), label),
    ...moreMenu(label, [
      isIntact && ["backup-files", "vmbackup.files", () => browseFiles(backup)],
      ["backup-verify", "vmbackup.verify", () => verify(backup)],
      isIntact && ["backup-test", "vmbackup.verify", () => testRestore(backup)],
      backup.restore_tested_at && ["test-screen", "vm.console", () => showTestScreen(backup)],
      [backup.protected ? "backup-unprotect" : "backup-protect", "vmbackup.protect", () => protect(backup)],
      isIntact && backup.vm_exists && ["backup-replace", "vmbackup.restore", () => restoreInPlace(backup), true],
      !backup.protected && mayDelete && ["delete", "vmbackup.delete", () => remove(backup), true],
    ]),
  ];
}
