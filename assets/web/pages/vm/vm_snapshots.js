// The snapshots of a VM.
import { h } from "../../components/dom.js";
import { loadedList } from "../../components/lists/loaded_list.js";
import { time } from "../../components/time.js";
import { bytes, dateTime, t } from "../../i18n.js";
import { lazyModule } from "../../lazy_modules.js";
import { path } from "./vm_actions.js";
import { changeButton, described, showFailure, vmDialog } from "./vm_dialog.js";

const settings = lazyModule("pages/vm/vm_settings.js");
const cloneVm = (...values) => settings.load().then((module) => module.cloneVm(...values), showFailure);

export function createSnapshot(vm) {
  const without = ["running", "paused"].includes(vm.state) ? [] : ["memory"];
  const overrides = { name: described("snapshot-name") };
  vmDialog(vm, "CreateSnapshot", "snapshot-create", { formOptions: { without, overrides } });
}

const about = (snapshot) => ({
  words: { snapshot: snapshot.name, time: dateTime(snapshot.created_at) },
  fixed: { snapshot: snapshot.name },
  danger: true,
});

function revert(vm, snapshot) {
  const without = [snapshot.consistency !== "memory" && "memory", !snapshot.other_customer && "other_customer"].filter(Boolean);
  const formOptions = { without, overrides: { memory: described("use-memory", "use-memory") } };
  vmDialog(vm, "RevertSnapshot", "snapshot-revert", { ...about(snapshot), formOptions, name: vm.name });
}

function snapshotLine(currentVm, snapshot) {
  const button = (key, permission, open) => changeButton(t(key), permission, () => open(currentVm()), snapshot.name);
  const facts = [t(`consistency.${snapshot.consistency}`)];
  if (snapshot.reserved_bytes) facts.push(t("snapshot.reserved", { size: bytes(snapshot.reserved_bytes) }));
  const { nodes } = snapshot;
  const isHere = nodes.includes(currentVm().node);
  if (nodes.length) facts.push(t("snapshot.nodes", { nodes: nodes.join(", ") }));
  const absence = nodes.length ? t("snapshot.elsewhere", { node: nodes[0] }) : t("snapshot.nowhere");
  return h(
    "li",
    {},
    h(
      "div",
      { class: "grow" },
      h("b", { class: "strong" }, snapshot.name),
      snapshot.scheduled && [" ", h("span", { class: "tag" }, t("snapshot.scheduled"))],
      h("p", { class: "muted" }, time(snapshot.created_at), ` · ${facts.join(" · ")}`),
      !isHere && h("p", { class: "secondary" }, absence),
      snapshot.note && h("p", { class: "secondary" }, snapshot.note),
    ),
    h(
      "div",
      { class: "btns" },
      button("snapshot-revert", "vm.snapshot", (vm) => revert(vm, snapshot)),
      button("clone", "vm.create", (vm) => cloneVm(vm, snapshot.name, snapshot.other_customer)),
      button("delete", "vm.snapshot", (vm) => vmDialog(vm, "DeleteSnapshot", "snapshot-delete", about(snapshot))),
    ),
  );
}

/** `currentVm()`: the VM as it is now. The newest snapshot comes first. */
export const snapshotsSection = (id, currentVm) =>
  loadedList({
    path: path({ id }, "snapshots"),
    tables: ["snapshot", "vm"],
    title: t("tab.snapshots"),
    lines: (snapshots) => snapshots.toReversed().map((snapshot) => snapshotLine(currentVm, snapshot)),
    emptyText: t("snapshot.none"),
    button: () => changeButton(t("snapshot-create"), "vm.snapshot", () => createSnapshot(currentVm())),
    note: t("snapshot.limits"),
  });
