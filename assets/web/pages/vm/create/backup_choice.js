// The field Backups of the form for a new VM: the policies that will select it, or how it can get one.
import { h } from "../../../components/dom.js";
import { selectInput } from "../../../components/forms/fields.js";
import { toast } from "../../../components/toast.js";
import { get } from "../../../http.js";
import { t } from "../../../i18n.js";
import { isAllowedEverywhere, seesCluster } from "../../../permissions.js";
import { to } from "../../../router.js";
import { addToPolicy, createNightlyPolicy } from "../../backup/policy_choice.js";

const mayChangePolicies = () => isAllowedEverywhere("backuppolicy.change");

/** An option is {text, note}, with the `schedule` that it gives, and a `tag` for the VM or `apply(vmId)` for afterwards. */
function policyOption({ policy, schedule, tag, own_disk: isOnOwnDisk }) {
  const text = t("new-vm.backup.policy", { policy, schedule: t(`often.${schedule}`) });
  if (tag) return { text, schedule, tag, note: t("new-vm.backup.by-tag", { tag }) };
  return mayChangePolicies() && { text, schedule, isOnOwnDisk, note: t("new-vm.backup.by-name"), apply: (vmId) => addToPolicy(policy, vmId) };
}

const newPolicyOption = ({ name: destination, own_disk: isOnOwnDisk }) => ({
  text: t("new-vm.backup.new", { destination }),
  schedule: "nightly",
  isOnOwnDisk,
  note: t("new-vm.backup.new.say"),
  apply: () => createNightlyPolicy(destination),
});

/** `destinations`: their rows, or null if they are not known. */
function noBackupNote(destinations, hasOthers) {
  if (hasOthers) return t("new-vm.backup.choose");
  if (!seesCluster() || destinations?.length !== 0) return t(mayChangePolicies() ? "new-vm.backup.no-policy" : "new-vm.backup.ask");
  return [`${t("destination.needed")} `, h("a", { class: "link", href: to("backups", "destinations") }, t("backups.tab.destinations"))];
}

/** The options for a preview of the VM. The first one needs no change. */
function optionsOf({ summary, backup_choices: choices }, destinations) {
  const { backup_policies: policies, backup_schedule: schedule } = summary;
  if (policies.length) {
    const text = t("new-vm.backup.policy", { policy: policies.join(", "), schedule: t(`often.${schedule}`) });
    return [{ text, note: t("new-vm.backup.selected") }];
  }
  const others = choices.length ? choices.map(policyOption).filter(Boolean) : mayChangePolicies() ? (destinations ?? []).map(newPolicyOption) : [];
  return [{ text: t("vm-protection.none"), note: noBackupNote(destinations, others.length > 0) }, ...others];
}

/** Returns {element, show(preview), chosen(), apply(vmId)}. `onChange()` is called when the user chooses. */
export function backupChoice(onChange) {
  let [options, chosen, preview, destinations] = [[{ text: t("loading") }], null, null, null];
  const select = selectInput("backup", [], String, { id: "f-backup", "aria-describedby": "s-backup", oninput: choose });
  const [input, note] = [select.firstChild, h("p", { class: "description", id: "s-backup" })];

  function choose() {
    chosen = input.selectedIndex > 0 ? options[input.selectedIndex] : null;
    draw();
    onChange();
  }

  function draw() {
    const texts = options.map(({ text }) => text);
    if (String(texts) !== String([...input.options].map(({ text }) => text))) input.replaceChildren(...texts.map((text) => h("option", {}, text)));
    input.selectedIndex = chosen ? options.indexOf(chosen) : 0;
    input.disabled = options.length < 2;
    note.replaceChildren(...[(chosen ?? options[0]).note ?? ""].flat());
  }

  function show(answer) {
    preview = answer ?? preview;
    if (!preview) options = [{ text: t("new-vm.backup.incomplete") }];
    // With the tag of the chosen policy, the preview no longer lists that policy as a choice.
    else if (!(chosen?.tag && preview.summary.backup_policies.length)) options = optionsOf(preview, destinations);
    chosen = options.slice(1).find(({ text }) => text === chosen?.text) ?? null;
    draw();
  }

  function showDestinations({ items }) {
    destinations = items;
    if (preview) show(preview);
  }

  if (seesCluster()) get("/v1/backup-destinations?limit=1000").then(showDestinations, () => {}); // policies can be chosen all the same
  draw();
  return {
    element: h("div", { class: "row" }, h("label", { for: "f-backup" }, t("tab.backups")), h("div", {}, select), note),
    show,
    chosen: () => chosen,
    /** The VM exists by now, so a failure is only reported. */
    apply: (vmId) => chosen?.apply?.(vmId).catch((problem) => toast(t("new-vm.backup.failed", { why: problem.message }), "fault")),
  };
}
