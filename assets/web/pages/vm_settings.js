// Dialogs that change the settings of a VM, or clone it.
import { operationToast } from "../components/operation_toast.js";
import { toast } from "../components/toast.js";
import { get } from "../http.js";
import { t } from "../i18n.js";
import { reloadSoon, rowsOf } from "../store.js";
import { path } from "./vm_actions.js";
import { described, showFailure, vmDialog } from "./vm_dialog.js";

const LIMITS = ["disk_iops", "disk_mib_s", "network_mbit_s"];
const GROUPS = {
  what: ["name", "vcpu", "memory_mb"],
  boot: ["firmware", "iso", "boot"],
  limits: LIMITS,
  notes: ["tags", "notes", "external_id"],
};
const OWN_HINTS = { firmware: "new-firmware" };

function isoChoices(present) {
  const ready = [...rowsOf("images").values()].filter((image) => image.iso && image.state === "ready");
  const names = new Set([present, ...ready.map((image) => image.name)].filter(Boolean));
  return [["", t("iso.none")], ...[...names].sort().map((name) => [name, name])];
}

/** An emptied limit is none. Other numbers stay if their field is empty. */
const withoutEmptyNumbers = (values) =>
  Object.fromEntries(
    Object.entries(values)
      .map(([name, value]) => [name, LIMITS.includes(name) ? (value ?? 0) : value])
      .filter(([, value]) => value !== null),
  );

/** The present values are the defaults of the form, so only changed ones are sent. */
function settingsDialog(vm) {
  const present = { ...vm, ...vm.limits };
  const fields = Object.entries(GROUPS).flatMap(([group, names]) =>
    names.map((name) => [
      name,
      { default: present[name], isCurrent: true, "x-form": { group, hint: OWN_HINTS[name] } },
    ]),
  );
  const overrides = Object.fromEntries(fields);
  overrides.iso.choices = isoChoices(vm.iso);
  vmDialog(vm, "ChangeVm", "vm-set", {
    formOptions: { groups: ["what", "boot"], folded: ["limits", "notes"], overrides },
    adjust: withoutEmptyNumbers,
    isReady: (values) => Object.keys(values).length > 0,
    done(answer, values) {
      reloadSoon("vms");
      const name = values.name ?? vm.name;
      if (answer.restart_needed) toast(t("vm-set.restart", { name }), "attn");
      operationToast(answer.operation, t(answer.operation ? "said.change" : "done.vm.set", { name }));
    },
  });
}

export const changeSettings = (vm) => get(path(vm)).then(settingsDialog, showFailure);

/** `snapshot`: the name of the one to copy; without it, the present state. */
export function cloneVm(vm, snapshot = "") {
  vmDialog(vm, "CloneVm", snapshot ? "clone-snapshot" : "clone", {
    words: { snapshot },
    fixed: snapshot ? { snapshot } : {},
    formOptions: { without: ["snapshot"], overrides: { name: described("name", "clone-name") } },
    done(answer, { name }) {
      reloadSoon("vms");
      operationToast(answer.operation, t("said.create", { name }));
    },
  });
}
