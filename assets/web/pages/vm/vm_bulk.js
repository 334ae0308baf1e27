// The actions on several VMs: what each asks, and which VMs it leaves out.
import { h, icon } from "../../components/dom.js";
import { confirm, impactList } from "../../components/forms/dialog.js";
import { toast } from "../../components/toast.js";
import { fetchAll, get, send } from "../../http.js";
import { number, t } from "../../i18n.js";
import { rowsOf } from "../../store.js";
import { withDestinations } from "../backup/backup_dialog.js";
import { canStart, path } from "./vm_actions.js";
import { runForEach } from "./vm_bulk_run.js";

const MAX_NAMES = 30;
const MAX_BATCH_MIGRATIONS = 100;
const TAG = /^[A-Za-z0-9][A-Za-z0-9_.:-]{0,39}$/;
const isOn = (vm) => ["running", "paused", "stopping"].includes(vm.state);
const hasPower = (vm) => isOn(vm) || vm.desired === "on";
const skipUnless = (concerns) => (vm) => !concerns(vm) && t("outcome.skipped");

function nameList(vms) {
  const names = vms.slice(0, MAX_NAMES).map((vm) => vm.name);
  if (vms.length > MAX_NAMES) names.push(t("squares.more", { n: number(vms.length - MAX_NAMES) }));
  return h("p", { class: "strong pad" }, names.join(", "));
}

/**
 * Ask before the action `name`. `workOf(form)`: the work for `runForEach`. `fields`: further content of the dialog.
 * `count`: the number of VMs on its button. The other options are those of `confirm`.
 */
function ask(name, vms, workOf, { fields = null, names = nameList(vms), count = vms.length, ...options } = {}) {
  // Some actions ask only after a request. The user may have chosen another one meanwhile.
  if (document.querySelector("dialog[open]")) return null;
  const text = (part, n) => t(`bulk.${name}.${part}`, { n: number(n) });
  const title = text("title", vms.length);
  let work = null;
  return confirm({
    title,
    body: [h("p", {}, text("say", vms.length)), names, fields],
    button: text("do", count),
    action(form) {
      work = workOf(form);
    },
    afterwards: () => runForEach(work, vms, title),
    ...options,
  });
}

const field = (label, control) => h("label", { class: "field" }, h("span", {}, label), control);

/** `choices`: [value, text] for each. */
function selectField(label, name, choices) {
  const options = choices.map(([value, text]) => h("option", { value }, text));
  return field(label, h("span", { class: "select" }, h("select", { class: "input", name }, options), icon("down")));
}

/** An action that has nothing to choose. */
const plain = (name, verb, concerns, { body = {}, batch = verb, danger = false } = {}) => (vms) =>
  ask(name, vms, () => ({ verb, batch, body, skip: skipUnless(concerns) }), { danger });

function migrate(vms) {
  const nodes = [...rowsOf("nodes").values()].map((node) => node.name).sort();
  const choices = [["", t("migrate.any")], ...nodes.map((name) => [name, name])];
  function workOf(form) {
    const target = form.get("target");
    return {
      verb: "migrate",
      batch: "migrate",
      batchSize: MAX_BATCH_MIGRATIONS,
      body: target ? { target } : {},
      skip: (vm) => vm.node === target && t("bulk.migrate.there", { node: target }),
    };
  }
  ask("migrate", vms, workOf, { fields: selectField(t("migrate.target"), "target", choices) });
}

const backUp = (vms) =>
  withDestinations((choices) =>
    ask("backup", vms, (form) => ({ verb: "backups", body: { destination: form.get("destination") } }), {
      fields: selectField(t("field.destination"), "destination", choices),
    }),
  );

/** A request replaces all tags, so it starts from the VM's present ones and not from those in the list. */
async function sendTags(vm, added, removed) {
  const { tags: present } = await get(path(vm));
  const tags = [...new Set([...present, ...added])].filter((tag) => !removed.includes(tag));
  return String(tags) === String(present) ? null : send("POST", path(vm, "settings"), { tags });
}

function changeTags(vms) {
  const counts = Map.groupBy(vms.flatMap((vm) => vm.tags ?? []).sort(), (tag) => tag);
  const input = h("input", { class: "input", name: "add", autocomplete: "off", spellcheck: "false" });
  const checkbox = ([tag, { length }]) =>
    h(
      "label",
      { class: "checkbox" },
      h("input", { type: "checkbox", name: "remove", value: tag }),
      h("span", {}, tag, h("span", { class: "muted" }, ` (${number(length)})`)),
    );
  const legend = h("legend", {}, t("bulk.tags.remove"));
  const removals = h("fieldset", { class: "tag-choice" }, legend, [...counts].map(checkbox));
  const added = () => input.value.split(/[\s,]+/).filter(Boolean);
  function workOf(form) {
    const [tags, removed] = [added(), form.getAll("remove")];
    const wrong = tags.find((tag) => !TAG.test(tag));
    if (wrong) throw new Error(t("bulk.tags.invalid", { tag: wrong }));
    const both = tags.find((tag) => removed.includes(tag));
    if (both) throw new Error(t("bulk.tags.both", { tag: both }));
    return { send: (vm) => sendTags(vm, tags, removed) };
  }
  ask("tags", vms, workOf, {
    fields: [field(t("bulk.tags.add"), input), counts.size > 0 && removals],
    isReady: () => added().length > 0 || Boolean(removals.querySelector(":checked")),
  });
  input.focus();
}

/** The line of a VM in the list of what a deletion affects. */
function deletionLine(vm, isProtected) {
  if (isProtected) return ["machines", vm.name, t("bulk.delete.protected"), t("destroy.kept"), true];
  const details = [
    t(hasPower(vm) ? "destroy.running" : "on-node", { node: vm.node }),
    t(rowsOf("replicas").has(vm.id) ? "bulk.delete.replicated" : "bulk.delete.disks", { n: number(vm.disk_gb) }),
    ...(vm.addresses ?? []),
  ];
  return ["machines", vm.name, details.join(" · "), t("destroy.destroyed")];
}

async function deleteVms(vms) {
  const query = { filter: "delete_protection=1", fields: "id" };
  const answer = await fetchAll("/v1/vms", query).catch((problem) => problem);
  if (answer instanceof Error) return toast(answer.message, "fault");
  const protectedIds = new Set(answer.map(({ id }) => id));
  const deleted = vms.filter(({ id }) => !protectedIds.has(id));
  if (!deleted.length) return toast(t("bulk.delete.all-protected"), "attn");
  const names = impactList(vms.map((vm) => deletionLine(vm, protectedIds.has(vm.id))));
  names.classList.add("scrolling");
  names.tabIndex = 0;
  const size = number(deleted.reduce((sum, vm) => sum + vm.disk_gb, 0));
  const purge = h("input", { type: "checkbox", name: "purge" });
  function workOf(form) {
    const body = { purge: form.has("purge"), force: deleted.some(hasPower) };
    // A VM that has been started since is not powered off without a warning.
    const wereOff = new Set(deleted.filter((vm) => !hasPower(vm)).map(({ id }) => id));
    return {
      batch: "delete",
      body,
      send: (vm) => send("DELETE", path(vm), body),
      skip(vm) {
        if (protectedIds.has(vm.id)) return t("bulk.delete.skipped");
        return wereOff.has(vm.id) && hasPower(vm) && t("bulk.delete.started");
      },
    };
  }
  ask("delete", vms, workOf, {
    names,
    count: deleted.length,
    fields: h("label", { class: "checkbox" }, purge, h("span", {}, t("bulk.delete.purge", { n: size }))),
    danger: true,
    name: String(deleted.length),
    nameLabel: (name) => t("bulk.delete.type", { name }),
  });
}

/** By the names in `vms.js`: functions that open the dialog for the selected VMs. */
export const BULK_ACTIONS = {
  start: plain("start", "start", canStart),
  stop: plain("stop", "stop", hasPower, { body: { graceful: true } }),
  reboot: plain("reboot", "reboot", isOn),
  off: plain("off", "stop", hasPower, { body: { force: true }, danger: true }),
  migrate,
  snapshots: plain("snapshots", "snapshots", () => true, { batch: "snapshot" }),
  backup: backUp,
  tags: changeTags,
  delete: deleteVms,
};
