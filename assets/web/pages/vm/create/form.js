// The form for a new VM, for `pages/create.js`.
import { h } from "../../../components/dom.js";
import { inGroup } from "../../../components/forms/fields.js";
import { loadTexts, t } from "../../../i18n.js";
import { isAllowedEverywhere } from "../../../permissions.js";
import { to } from "../../../router.js";
import { summaryLine } from "../../../vm_summary.js";
import { offerModels } from "../../node/processors.js";
import { sizeText } from "../plan_texts.js";
import { offerSavedKeys } from "../ssh_keys.js";
import { backupChoice } from "./backup_choice.js";
import { defaultChoices } from "./choices.js";
import { FIELD_NOTES, findByName, PLACEHOLDERS, planDisk } from "./notes.js";
import { lastPreview, placementText, previewPlacement } from "./preview.js";

await loadTexts("vm");

const PRESETS = ["ssh-only", "web", "db", "locked", "open"];

const poolText = (pool) => t(pool.shared ? "new-vm.pool.shared" : pool.encrypted ? "new-vm.pool.encrypted" : "new-vm.pool.local");

function sizeOfPlan(values) {
  const plan = findByName("plans", values.plan);
  return plan ? { vcpu: plan.vcpu, memory_mb: plan.memory_mb } : {};
}

/** Fill in the disk of a chosen plan. A plan without one keeps a size that the user has typed. */
function fillDiskFromPlan(fields) {
  let filled = 0;
  fields.element.querySelector("#f-plan").addEventListener("change", () => {
    const values = fields.readValues();
    if (planDisk(values) || values.disk_gb === filled) fields.fill("disk_gb", planDisk(values) || "");
    filled = planDisk(values);
  });
}

/** Make one field of plan, vCPUs and memory, since the plan sets the other two. */
function joinSizeFields(form) {
  const rows = ["plan", "vcpu", "memory_mb"].map((name) => form.querySelector(`#f-${name}`).closest(".row"));
  const parts = rows.map((row) => [...row.children]);
  const inputs = parts.map(([label, input]) => h("div", {}, label, input));
  const notes = parts.map(([, , note]) => note);
  rows[0].replaceWith(
    h(
      "div",
      { class: "row size-row", role: "group", "aria-labelledby": "size-label" },
      h("span", { class: "label", id: "size-label" }, t("group.size")),
      h("div", { class: "size-inputs" }, inputs),
      h("div", { class: "description" }, notes),
    ),
  );
  rows.forEach((row) => row.remove());
}

/** What the VM will get, in one sentence, and why it gets that node; or why no node is suitable. */
function outcome(backup, memoryMb) {
  const preview = lastPreview();
  if (!preview) return "";
  const summaries = backup?.isOnOwnDisk ? preview.own_disk_summaries : preview.backed_up_summaries;
  const summary = (backup?.apply && summaries[backup.schedule]) || preview.summary;
  return [preview.node && h("div", { class: "outcome" }, summaryLine(summary, { hasPresetField: true })), h("span", {}, placementText(preview, memoryMb))];
}

/** Complete the drawn form, and return its `behaviour`. */
function behaviourOf(fields) {
  fillDiskFromPlan(fields);
  if (isAllowedEverywhere("vm.create")) offerModels(fields);
  joinSizeFields(fields.element);
  const saveNewKeys = offerSavedKeys(fields.element.querySelector("#f-ssh_keys"));
  const [choices, backups] = [defaultChoices(fields), backupChoice(fields.update)];
  const rowOf = (name) => fields.element.querySelector(`#f-${name}`)?.closest(".row");
  rowOf("firewall").before(rowOf("ssh_keys")); // a key proposes the firewall
  (rowOf("protect") ?? rowOf("firewall")).after(backups.element);
  const preview = previewPlacement((answer) => {
    backups.show(answer);
    fields.update();
  });
  function toSend(values) {
    const tag = backups.chosen()?.tag;
    return choices.toSend(tag ? { ...values, tags: [...new Set([...(values.tags ?? []), tag])] } : values);
  }
  return {
    toSend,
    update() {
      choices.update(fields.readValues());
      preview.ask(toSend(fields.readValues()));
    },
    status: () => outcome(backups.chosen(), fields.readValues().memory_mb),
    ready: choices.ready,
    async sent(answer) {
      saveNewKeys();
      await backups.apply(answer.vm);
    },
    again() {
      preview.again();
      choices.again();
    },
    end: preview.end,
  };
}

export const VM_FORM = {
  action: "CreateVm",
  method: "POST",
  path: "/v1/vms",
  title: "vm.create.title",
  groups: ["what", "reach", "safety"],
  folded: ["network", "guest", "boot", "pool", "devices", "place", "order", "notes"],
  get overrides() {
    return {
      ...inGroup("what", "vcpu", "memory_mb", "disk_gb"),
      ...inGroup("boot", "firmware", "secure_boot", "tpm", "start"),
      ...inGroup("pool", "full_copy"),
      ...inGroup("devices", "cpu_model"),
      ...inGroup("reach", "ssh_keys"),
      pool: { "x-form": { group: "what", label: "storage", empty: "new-vm.choose" }, describe: poolText },
      network: { "x-form": { group: "reach", empty: "new-vm.choose" } },
      firewall: {
        "x-form": { group: "reach", label: "incoming" },
        choices: PRESETS.map((preset) => [preset, t(`incoming.${preset}`)]),
        default: "locked",
      },
      protect: { "x-form": { group: "safety" }, labelText: t("new-vm.protect") },
      nested: { hasAutomatic: true, default: "", "x-form": { group: "devices", hint: "new-vm-nested" } },
      plan: { "x-form": { empty: "vm-plan.custom" }, describe: sizeText },
      second_iso: { "x-form": { group: "devices", empty: "option.auto" }, default: "", accepts: (image) => image.iso },
    };
  },
  without: ["saved_keys"],
  locks: sizeOfPlan,
  notes: FIELD_NOTES,
  placeholders: PLACEHOLDERS,
  behaviourOf,
  needs: ["images", "networks", "pools", "nodes", "vms", "plans", "failover"],
  list: "vms",
  button: "create.name",
  done: (answer) => to("machines", answer.vm),
};
