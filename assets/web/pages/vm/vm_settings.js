// Dialogs that change the settings of a VM, or clone it.
import { h, shape } from "../../components/dom.js";
import { operationToast } from "../../components/operation_toast.js";
import { toast } from "../../components/toast.js";
import { get } from "../../http.js";
import { t } from "../../i18n.js";
import { isAllowedEverywhere } from "../../permissions.js";
import { reloadSoon, rowsOf } from "../../store.js";
import { loadModels, loadProcessor, modelChoices } from "../node/processors.js";
import { LIMITS, planNote, sizeText } from "./plan_texts.js";
import { path } from "./vm_actions.js";
import { described, showFailure, vmDialog } from "./vm_dialog.js";

const GROUPS = {
  what: ["name", "plan", "vcpu", "memory_mb", "delete_protection"],
  boot: ["firmware", "secure_boot", "tpm", "iso", "boot", "boot_disks"],
  devices: ["os", "disk_bus", "nic_model", "second_iso", "disk_serials", "smbios_uuid"],
  processor: ["cpu_model", "machine_type", "nested"],
  limits: LIMITS,
  place: ["anti_affinity", "anti_affinity_soft"],
  notes: ["tags", "notes", "external_id"],
};
const FOLDED = ["devices", "processor", "limits", "place", "notes"];
const OWN_HINTS = {
  firmware: "new-firmware",
  secure_boot: "new-secure-boot",
  disk_bus: "new-disk-bus",
  cpu_model: "new-cpu-model",
  anti_affinity_soft: "new-soft-group",
};
const HARDWARE = ["plan", "vcpu", "memory_mb", ...GROUPS.boot, ...GROUPS.devices, ...GROUPS.processor, ...LIMITS];
const ON_OWN_TAB = ["start_after"];
const ON_STATES = ["starting", "running", "paused", "stopping"];

function isoChoices(present) {
  const ready = [...rowsOf("images").values()].filter((image) => image.iso && image.state === "ready");
  const names = new Set([present, ...ready.map((image) => image.name)].filter(Boolean));
  return [["", t("iso.none")], ...[...names].sort().map((name) => [name, name])];
}

/** A VM keeps the name of a deleted plan. */
function planChoices(vm, plans) {
  const others = plans.filter((plan) => plan.name !== vm.plan);
  const all = vm.plan ? [{ ...vm, name: vm.plan }, ...others] : others;
  return [["", t("vm-plan.custom")], ...all.map((plan) => [plan.name, `${plan.name} · ${sizeText(plan)}`])];
}

const pick = (row, names) => Object.fromEntries(names.map((name) => [name, row[name]]));

/** An emptied limit is none. Other numbers stay if their field is empty. */
const withoutEmptyNumbers = (values) =>
  Object.fromEntries(
    Object.entries(values)
      .map(([name, value]) => [name, LIMITS.includes(name) ? (value ?? 0) : value])
      .filter(([, value]) => value !== null),
  );

/** The present values are the defaults of the form, so only changed ones are sent. */
function settingsDialog(vm, plans, models, machineTypes) {
  const newPlan = (name) => (name === vm.plan ? undefined : plans.find((plan) => plan.name === name));
  const isOn = () => ON_STATES.includes((rowsOf("vms").get(vm.id) ?? vm).state);
  // Whether a field has a value that the VM cannot get while it is on.
  function needsShutdown(name, value) {
    if (value === vm[name] || !isOn()) return false;
    return name === "plan" ? Boolean(vm.pinning || newPlan(value)?.dedicated) : ["secure_boot", "tpm"].includes(name);
  }
  const shutdownNote = (name, value) =>
    needsShutdown(name, value) &&
    h("span", { class: "needs-shutdown", role: "status" }, shape("attn"), t(`shutdown.first.${name}`));
  const consequences = {
    plan: (name) => shutdownNote("plan", name) || (newPlan(name) && planNote(newPlan(name))),
    secure_boot: (value) => shutdownNote("secure_boot", value),
    tpm: (value) => shutdownNote("tpm", value),
    project: (name) => name && name !== vm.project && t("vm-set.other-customer"),
  };
  for (const name of ["vcpu", "memory_mb"]) consequences[name] = (_, values) => values.plan && t("vm-plan.sets");
  for (const name of LIMITS) consequences[name] = (_, values) => newPlan(values.plan) && t("vm-plan.sets");
  // A new plan also replaces the limits.
  function locks({ plan }) {
    if (newPlan(plan)) return pick(newPlan(plan), ["vcpu", "memory_mb", ...LIMITS]);
    return plan ? pick(vm, ["vcpu", "memory_mb"]) : {};
  }
  const present = { ...vm, ...vm.limits };
  const fields = Object.entries(GROUPS).flatMap(([group, names]) =>
    names.map((name) => [
      name,
      { default: present[name], isCurrent: true, "x-form": { group, hint: OWN_HINTS[name] } },
    ]),
  );
  const overrides = Object.fromEntries(fields);
  if (!isAllowedEverywhere("vm.change")) overrides.project = { default: vm.project, isCurrent: true };
  overrides.iso.choices = isoChoices(vm.iso);
  overrides.second_iso.choices = isoChoices(vm.second_iso);
  overrides.plan.choices = planChoices(vm, plans);
  overrides.cpu_model.choices = modelChoices(models, vm.cpu_model);
  overrides.machine_type.choices = [...new Set([...machineTypes, vm.machine_type])].map((name) => [name, name]);
  // Before its node has reported them, neither can be changed.
  const without = [...ON_OWN_TAB, ...(vm.machine_type ? [] : GROUPS.processor)];
  const formOptions = vm.adopted
    ? { groups: ["what", "place", "notes"], without: [...ON_OWN_TAB, ...HARDWARE], overrides }
    : { groups: ["what", "boot"], folded: FOLDED, without, overrides, consequences, locks };
  vmDialog(vm, "ChangeVm", "vm-set", {
    ...(vm.adopted && { text: t("adopted.say") }),
    formOptions,
    alsoWatch: "vms",
    adjust: withoutEmptyNumbers,
    isReady: (values) =>
      Object.keys(values).length > 0 && !Object.entries(values).some(([name, value]) => needsShutdown(name, value)),
    done(answer, values) {
      reloadSoon("vms");
      const name = values.name ?? vm.name;
      if (answer.restart_needed) toast(t("vm-set.restart", { name }), "attn");
      operationToast(answer.operation, t(answer.operation ? "said.change" : "done.vm.set", { name }));
    },
  });
}

async function openSettings(vm) {
  const [details, plans] = await Promise.all([get(path(vm)), get("/v1/plans?sort=vcpu&limit=1000")]);
  const hasChoice = details.machine_type && isAllowedEverywhere("vm.change");
  const [models, processor] = hasChoice ? await Promise.all([loadModels(), loadProcessor(details.node)]) : [];
  settingsDialog(details, plans.items, models ?? [], processor?.machine_types ?? []);
}

export const changeSettings = (vm) => openSettings(vm).catch(showFailure);

/** The sentence about what a clone would get: {element, load(values)}. A request that fails leaves it empty. */
function cloneSummary(vm) {
  const element = h("div", { role: "status" });
  let lastQuery = null;
  async function load({ node = "", pool = "" }) {
    const query = String(new URLSearchParams({ clone: true, node, pool }));
    if (query === lastQuery) return;
    lastQuery = query;
    const [summary, module] = await Promise.all([get(`${path(vm)}/summary?${query}`), import("../../vm_summary.js")]).catch(() => []);
    if (query === lastQuery) element.replaceChildren(module?.summaryLine(summary) ?? "");
  }
  return { element, load };
}

/** `snapshot`: the name of the one to copy; without it, the present state. */
export function cloneVm(vm, snapshot = "", isOfOtherCustomer = false) {
  const summary = cloneSummary(vm);
  vmDialog(vm, "CloneVm", snapshot ? "clone-snapshot" : "clone", {
    words: { snapshot },
    fixed: snapshot ? { snapshot } : {},
    details: [summary.element],
    formOptions: {
      onChange: summary.load,
      without: isOfOtherCustomer ? ["snapshot"] : ["snapshot", "other_customer"],
      overrides: {
        name: described("name", "clone-name"),
        node: { "x-form": { empty: "clone.as-source", hint: "clone-node" } },
        pool: { "x-form": { empty: "clone.as-source", hint: "convert-pool" } },
      },
    },
    done(answer, { name }) {
      reloadSoon("vms");
      operationToast(answer.operation, t("said.create", { name }));
    },
  });
}
