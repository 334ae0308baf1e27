// Actions on a VM. Each button names its action; only deleting requires the name.
import { h, icon } from "../../components/dom.js";
import { quote } from "../../components/forms/cli_and_rest.js";
import { confirm, impactList } from "../../components/forms/dialog.js";
import { labelled, selectInput, textInput } from "../../components/forms/fields.js";
import { operationToast } from "../../components/operation_toast.js";
import { isOnUnreachableNode } from "../../components/status.js";
import { toast } from "../../components/toast.js";
import { get, send } from "../../http.js";
import { t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { handoverNode } from "../../replica_state.js";
import { reloadSoon, rowsOf } from "../../store.js";

const migrationDialog = lazyModule("pages/vm/vm_migration.js");

/** Send a command for a VM, and report it. Throws a Problem. */
export async function sendAction(vm, verb, body, text, method = "POST") {
  const answer = await send(method, path(vm, verb), body);
  reloadSoon("vms");
  if (answer.waits_for) toast(t("said.waits", { name: vm.name, node: answer.waits_for }), "attn");
  else if (answer.operation) operationToast(answer.operation, t(text, { name: vm.name }));
  else toast(t(text, { name: vm.name }));
}

/** The same, but a Problem is shown. */
export async function runAction(vm, verb, body, doneText) {
  try {
    await sendAction(vm, verb, body, doneText);
  } catch (problem) {
    toast([problem.message, problem.code === "rule-forbids-start" && problem.hint].filter(Boolean).join("; "), "fault");
  }
}

/** The path of a VM, or of an action on it. */
export const path = (vm, verb) => `/v1/vms/${encodeURIComponent(vm.id)}${verb ? `/${verb}` : ""}`;

/**
 * `requestBody(form)`: the body of the request; `flags(form)`: the same as options of the command line; `fields`:
 * further content of the dialog; `text`: its text, if that is not the usual one.
 */
export function confirmAction(vm, key, action, { fields = null, text, verb, flags = () => "", requestBody = () => ({}) }) {
  confirm({
    equivalent: (form) => ({
      line: `girginosvm vm ${verb} ${vm.ours === false ? vm.id : vm.name}${flags(form)}`,
      method: "POST",
      path: path(vm, verb),
      body: requestBody(form),
    }),
    title: t(`${key}.title`, { name: vm.name }),
    body: [
      h("p", {}, text ?? t(`${key}.say`, { name: vm.name })),
      isOnUnreachableNode(vm) && h("p", { class: "note" }, t("ask.waits", { node: vm.node })),
      fields,
    ],
    button: t(`${key}.do`, { name: vm.name }),
    action,
  });
}

/** Cancel what waits for an unreachable node: the VM is to stay as it is. */
export const cancelPendingAction = (vm) =>
  runAction(vm, ["running", "paused"].includes(vm.state) ? "start" : "stop", {}, "said.withdrawn");

/** Whether a start would change anything: not while the VM is being created, started or deleted. */
export const canStart = (vm) =>
  vm.start_wait?.request === "start" ||
  (!vm.suspended && !["running", "building", "starting", "destroying"].includes(vm.state));

/** Start a VM, without confirmation. */
export const start = (vm) => runAction(vm, "start", {}, "said.start");

/** Ask the guest to shut down; optionally power off after a minute. */
export function shutDown(vm) {
  const tick = h(
    "label",
    { class: "checkbox" },
    h("input", { type: "checkbox", name: "force" }),
    h("span", {}, t("stop.force")),
  );
  const requestBody = (form) => (form.has("force") ? { graceful: true, force: true, after_s: 60 } : { graceful: true });
  confirmAction(vm, "stop", (form) => sendAction(vm, "stop", requestBody(form), "said.stop"), {
    fields: tick,
    verb: "stop",
    flags: (form) => (form.has("force") ? " --graceful --force --force-after 60" : " --graceful"),
    requestBody,
  });
}

/** Power off at once. */
export const powerOff = (vm) =>
  confirmAction(vm, "off", () => sendAction(vm, "stop", { force: true }, "said.off"), {
    verb: "stop",
    flags: () => " --force",
    requestBody: () => ({ force: true }),
  });
/** Ask the guest to reboot. */
export const reboot = (vm) =>
  confirmAction(vm, "reboot", () => sendAction(vm, "reboot", {}, "said.reboot"), { verb: "reboot" });
/** Reset without asking the guest. */
export const reset = (vm) =>
  confirmAction(vm, "reset", () => sendAction(vm, "reboot", { force: true }, "said.reset"), {
    verb: "reboot",
    flags: () => " --force",
    requestBody: () => ({ force: true }),
  });
/** The running migration of a VM, or undefined. */
export const migrationOf = (vm) =>
  [...rowsOf("operations").values()].find(
    (operation) =>
      operation.kind === "vm.migrate" && operation.state === "running" && operation.subject_id === vm.id,
  );

/** A choice of another node for a VM or its disks: the field, and its value in the request and the command line. */
export function targetChoice(vm, { except = "", offersAny = true } = {}) {
  const nodes = [...rowsOf("nodes").values()].map((node) => node.name).filter((name) => ![vm.node, except].includes(name));
  const choice = h(
    "select",
    { class: "input", name: "target" },
    offersAny && h("option", { value: "" }, t("migrate.any")),
    nodes.sort().map((name) => h("option", { value: name }, name)),
  );
  return {
    fields: h(
      "label",
      { class: "field" },
      h("span", {}, t("migrate.target")),
      h("span", { class: "select" }, choice, icon("down")),
    ),
    flags: (form) => (form.get("target") ? ` --node ${form.get("target")}` : ""),
    requestBody: (form) => (form.get("target") ? { target: form.get("target") } : {}),
  };
}

/** Show that a migration to `node` has begun, and later its result. */
export function reportMigration({ name }, answer, node) {
  reloadSoon("vms");
  operationToast(answer.operation, t("said.migrate", { name, node }), t("said.migrated", { name, node }));
}

/** Move a VM to another node, or a replicated one that is off to its standby node. */
export function migrate(vm) {
  const node = handoverNode(vm);
  if (node) {
    const text = t("migrate.say.off", { name: vm.name, node });
    const action = async () => reportMigration(vm, await send("POST", path(vm, "migrate")), node);
    confirmAction(vm, "migrate", action, { text, verb: "migrate" });
    return;
  }
  migrationDialog
    .load()
    .then(({ chooseTarget }) => chooseTarget(vm))
    .catch((problem) => toast(problem.message, "fault"));
}

/** Let a VM stay on its node. */
export const cancelMigration = async (vm) => {
  try {
    await send("POST", path(vm, "migrate-cancel"), {});
    toast(t("said.migrate-cancel", { name: vm.name }));
  } catch (problem) {
    toast(problem.message, "fault");
  }
};
/** Manage an existing libvirt VM. */
export function adopt(vm) {
  const given = (form) => [...form].filter(([, value]) => value);
  const requestBody = (form) => Object.fromEntries(given(form));
  confirmAction(vm, "adopt", (form) => sendAction(vm, "adopt", requestBody(form), "said.adopt"), {
    verb: "adopt",
    flags: (form) => given(form).map(([option, value]) => ` --${option} ${quote(value)}`).join(""),
    requestBody,
    fields: [
      labelled(t("adopt.name"), textInput("name", { placeholder: vm.name })),
      labelled(t("field.project"), textInput("project", { placeholder: "default" })),
    ],
  });
}

/** Delete a VM, unless it is protected against that. A row of the list does not say whether it is. */
export async function deleteVm(vm, onDeleted = () => {}) {
  const { delete_protection: isProtected } = "delete_protection" in vm ? vm : await get(path(vm)).catch(() => vm);
  if (isProtected) toast(t("destroy.protected", { name: vm.name }), "attn");
  else if (!document.querySelector("dialog[open]")) confirmDeletion(vm, onDeleted);
}

/** The dialog lists what is affected, and requires the name of the VM. */
function confirmDeletion(vm, onDeleted) {
  const purge = h("input", { type: "checkbox", name: "purge", onchange: draw });
  const periodText = (days) => (days ? t("destroy.days", { n: days }) : t("destroy.forever"));
  const period = labelled(t("destroy.keep"), selectInput("days", ["", 7, 30, 90], periodText));
  const impact = h("div");
  const running = vm.desired === "on" || vm.state === "running";
  const delay = (form) => (form.get("days") && !form.has("purge") ? `${form.get("days")}d` : "");
  const requestBody = (form) => ({
    purge: form.has("purge"),
    force: running,
    ...(delay(form) && { purge_after: delay(form) }),
  });
  const flags = (form) => [form.has("purge") && "--purge", delay(form) && `--purge-after ${delay(form)}`, running && "--force"];
  function draw() {
    period.hidden = purge.checked;
    const effect = purge.checked ? t("destroy.erased") : t("destroy.kept");
    impact.replaceChildren(
      impactList([
        [
          "machines",
          vm.name,
          running ? t("destroy.running", { node: vm.node }) : t("on-node", { node: vm.node }),
          t("destroy.destroyed"),
        ],
        ["storage", `${vm.disk_gb} GiB`, t("destroy.disk"), effect, !purge.checked],
        ...(vm.addresses ?? []).map((address) => ["network", address, "", t("destroy.free"), true]),
      ]),
    );
  }
  draw();
  confirm({
    equivalent: (form) => ({
      line: ["girginosvm vm delete", vm.name, ...flags(form).filter(Boolean)].join(" "),
      method: "DELETE",
      path: path(vm),
      body: requestBody(form),
    }),
    title: t("destroy.title", { name: vm.name }),
    name: vm.name,
    danger: true,
    button: t("destroy.do", { name: vm.name }),
    body: [
      h("p", {}, t(running ? "destroy.say.running" : "destroy.say")),
      impact,
      h("label", { class: "checkbox" }, purge, h("span", {}, t("destroy.purge"))),
      period,
    ],
    async action(form) {
      await sendAction(vm, "", requestBody(form), "said.destroy", "DELETE");
      onDeleted();
    },
  });
}
