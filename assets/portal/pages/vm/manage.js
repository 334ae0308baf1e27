// The tab with the rare changes of a VM: name, password, SSH keys, rescue system, size, rebuild and deletion.
import { choices, formDialog, nameField, passwordField, textField } from "../../components/form.js";
import { checkbox } from "../../components/forms/fields.js";
import { button, card, row, rows, sizeText } from "../../components/parts.js";
import { get, vmPath } from "../../http.js";
import { mebibytes, t } from "../../i18n.js";
import { change, showProblem } from "../../operations.js";
import { go, to } from "../../router.js";
import { imageChoices } from "../create.js";
import { planOption, quotaLeftText } from "../quota.js";
import { firstPasswordField, keyFields, loadKeys, withSavedKeys } from "../ssh_keys.js";
import { setPower } from "./power.js";

const post = (vm, route, values, doneText) => change("POST", `${vmPath(vm.id)}/${route}`, values, doneText);
const userField = () => textField(t("guest.user"), "user", { value: "root" });

const passwordDialog = (vm) =>
  formDialog({
    title: t("guest.password.title", vm),
    fields: [userField(), passwordField(t("password.new"), "password", "new", t("guest.password.help"))],
    submit: t("save"),
    action: (values) => post(vm, "password", values, t("guest.password.done", vm)),
  });

const renameDialog = (vm) =>
  formDialog({
    title: t("rename.title", vm),
    text: t("rename.say"),
    fields: nameField({ value: vm.name }),
    submit: t("save"),
    action: (values) => post(vm, "rename", values, t("rename.done", values)),
    afterwards: () => go(to("vms", vm.id, "manage")), // the present address may have the old name
  });

const sshKeysDialog = (vm, keys) =>
  formDialog({
    title: t("guest.keys.title", vm),
    fields: [userField(), keyFields(keys, t("ssh-keys.say"))],
    submit: t("add"),
    action: (values) => post(vm, "ssh-keys", withSavedKeys(values), t("guest.keys.done", vm)),
  });

/** The checkbox for a change that needs a reboot; nothing for a VM that is off. */
const rebootField = (vm, label) => vm.state === "running" && checkbox(label, { name: "reboot" });

/** Send a change, and reboot when it is complete if the form asks for that. */
async function postAndReboot(vm, route, { reboot, ...values }, doneText, power = "reboot") {
  const { finished } = await post(vm, route, values, doneText);
  if (reboot) finished.then((isDone) => isDone && setPower(vm, power)).catch(showProblem);
}

// A system that needs a rescue often does not react to a request to reboot, and neither do many rescue systems.
const rescueDialog = (vm, isos) =>
  formDialog({
    title: t("rescue.title", vm),
    text: t("rescue.dialog"),
    fields: [imageChoices(t("rescue"), "iso", isos), rebootField(vm, t("reset-now"))],
    submit: t("rescue.do"),
    action: (values) => postAndReboot(vm, "rescue", values, t("rescue.done", vm), "reset"),
  });

/** The dialog that takes the rescue system out of the drive. */
export const endRescueDialog = (vm) =>
  formDialog({
    title: t("rescue.end.title", vm),
    text: t("rescue.end.say"),
    fields: rebootField(vm, t("reset-now")),
    submit: t("rescue.end.do"),
    action: (values) => postAndReboot(vm, "rescue", { ...values, iso: "" }, t("rescue.end.done", vm), "reset"),
  });

function resizeDialog(vm, plans, quota) {
  const options = plans.map((plan) => ({ ...planOption(plan, quota, vm), ...(plan.name === vm.plan && { obstacle: t("plan.current") }) }));
  formDialog({
    title: t("resize.title", vm),
    text: `${t("resize.dialog")} ${quotaLeftText(quota)}`,
    fields: [choices(t("plan"), "plan", options), rebootField(vm, t("reboot-now"))],
    submit: t("resize.do"),
    action: (values) => postAndReboot(vm, "resize", values, t("resize.done", vm)),
  });
}

const growDialog = (vm, size) =>
  formDialog({
    title: t("grow.title", vm),
    text: t("grow.dialog", { size }),
    submit: t("grow.do"),
    action: () => post(vm, "grow-disk", {}, t("grow.done", vm)),
  });

function rebuildDialog(vm, images, keys) {
  const same = vm.image ? [{ value: "", title: vm.image, text: t("rebuild.same") }] : [];
  const others = images
    .filter((image) => image.name !== vm.image)
    .map(({ name, min_disk_gb: least }) => ({ value: name, title: name, obstacle: least > vm.disks[0].size_gb && t("rebuild.too-large") }));
  formDialog({
    title: t("rebuild.title", vm),
    loses: t("rebuild.loses", vm),
    fields: [choices(t("image"), "image", [...same, ...others]), keyFields(keys, t("rebuild.keys.say")), firstPasswordField(t("rebuild.password.say"))],
    name: vm.name,
    submit: t("rebuild.do"),
    action: (values) => post(vm, "rebuild", { ...withSavedKeys(values), confirm: true }, t("rebuild.done", vm)),
  });
}

const deleteDialog = (vm) =>
  formDialog({
    title: t("delete.title", vm),
    loses: t("vm.delete.loses", vm),
    name: vm.name,
    submit: t("delete.do"),
    action: () => change("DELETE", vmPath(vm.id), {}, t("delete.done", vm)),
    afterwards: () => go(to("vms")),
  });

function draw([offers, quota, keys], vm) {
  // An action that cannot be taken now says why, in place of its button.
  const line = (name, text, open, { obstacle = "", style = "" } = {}) =>
    row(name, t(`manage.${name}`), [obstacle || text], !obstacle && !vm.operation && button(t(`manage.${name}.open`), open, style));
  const guest = { obstacle: vm.state !== "running" ? t("guest.off") : !vm.agent && t("guest.no-agent") };
  const planDisk = mebibytes(vm.plan_disk_gb * 1024);
  const access = [
    line("rename", vm.name, () => renameDialog(vm)),
    line("password", t("manage.password.say"), () => passwordDialog(vm), guest),
    line("keys", t("manage.keys.say"), () => sshKeysDialog(vm, keys), guest),
    offers.isos.length > 0 && !vm.iso && line("rescue", t("manage.rescue.say"), () => rescueDialog(vm, offers.isos)),
  ];
  const size = [
    offers.plans.some((plan) => plan.name !== vm.plan) && line("resize", sizeText(vm), () => resizeDialog(vm, offers.plans, quota)),
    vm.plan_disk_gb > vm.disks[0]?.size_gb && line("grow", t("manage.grow.say", { size: planDisk }), () => growDialog(vm, planDisk)),
  ];
  const destructive = [
    (vm.image || offers.images.length > 0) && line("rebuild", t("manage.rebuild.say"), () => rebuildDialog(vm, offers.images, keys), { style: "danger" }),
    vm.self_service && line("delete", t("manage.delete.say"), () => deleteDialog(vm), { style: "danger" }),
  ];
  const group = (title, lines) => lines.some(Boolean) && card({ title }, rows(lines.filter(Boolean)));
  return [group(t("manage.access"), access), vm.self_service && group(t("create.size"), size), group(t("manage.destructive"), destructive)];
}

export const manageTab = () => ({ load: () => Promise.all([get("/v1/offers"), get("/v1/quota"), loadKeys()]), draw });
