// What has returned since the center was restored, and the confirmation that ends the pause.
import { replaceKeepingFocus, section } from "../../components/detail_panel.js";
import { h } from "../../components/dom.js";
import { keyedDialog } from "../../components/forms/keyed_dialog.js";
import { detail, line, tag } from "../../components/lists/entry_lines.js";
import { stateMark } from "../../components/status.js";
import { statusNote } from "../../components/status_note.js";
import { toast } from "../../components/toast.js";
import { dateTime, findText, number, t } from "../../i18n.js";
import { to } from "../../router.js";
import { loadState, rowsOf, watch } from "../../store.js";
import { changeButton } from "../vm/vm_dialog.js";
import { backupPage } from "./backup_frame.js";
import { restoreAllButton } from "./restore_all.js";

const vmLink = (vm) => h("a", { href: to("machines", vm.id) }, vm.name);
const onNode = (node) => node && t("on-node", { node });

const missingLine = (vm) =>
  line(
    vm.name,
    vm.other_line && stateMark("attention", t("restored.other-line")),
    detail(
      vm.project,
      onNode(vm.node),
      vm.found && t(`restored.found.${vm.found}`, { node: vm.found_on }),
      vm.backup
        ? h(
            "a",
            { class: "link", href: to("backups", vm.backup) },
            t("restored.backup", { time: dateTime(vm.backup_at) }),
          )
        : t("restored.no-backup"),
    ),
  );

const changedLine = (vm) =>
  line(
    vmLink(vm),
    vm.changes.split(" ").map((change) => tag(t(`restored.change.${change}`, { node: vm.other_node }))),
    detail(vm.project, onNode(vm.node)),
  );

const stoppedLine = (vm) =>
  line(vmLink(vm), [], detail(vm.project, onNode(vm.node), t(`restored.then.${vm.at_confirmation}`)));

const settingLine = ({ kind, name, node }) =>
  line(name, tag(findText(`restored.kind.${kind}`) ?? kind), detail(onNode(node)));
const loginLine = ({ name, role }) => line(name, tag(t(`role.${role}`)), []);
const grantLine = ({ who, project, role }) => line(who, tag(t(`role.${role}`)), detail(project));

/** A list with what to do about it; nothing if it is empty. `count`: how many there are, also beyond `lines`. */
function part(name, lines, count = lines.length, button = "") {
  if (!count) return "";
  const title = t(`restored.${name}`);
  const element = section(`${title} (${number(count)})`, lines, "", button);
  element.firstChild.after(h("p", { class: "secondary small pad" }, t(`restored.${name}.say`)));
  if (count > lines.length)
    element.append(h("p", { class: "muted small pad" }, t("restored.more", { n: number(count - lines.length) })));
  return element;
}

const confirmRestore = (status) =>
  keyedDialog(
    "ConfirmRestore",
    "restored-confirm",
    { missing: number(status.vms_missing), nodes: number(status.absent_nodes.length) },
    {
      fixed: { confirm: true },
      danger: true,
      done: (answer) => toast(t("restored-confirm.said", { n: number(answer.vms_started) })),
    },
  );

function summary(status) {
  if (status.state === "never-restored") return statusNote("ok", t("restored.never"));
  const origin = t("restored.from", {
    name: status.backup,
    time: dateTime(status.backup_at),
    n: number(status.vms_returned),
  });
  if (status.state === "confirmed")
    return statusNote("ok", t("restored.confirmed", { time: dateTime(status.confirmed_at) }), origin);
  const button = changeButton(t("restored-confirm"), "restore.confirm", () => confirmRestore(status));
  return statusNote("attn", t("restored.check"), origin, button);
}

const parts = (status) => [
  summary(status),
  part(
    "nodes",
    status.absent_nodes.map((name) => line(name, [], [])),
  ),
  part("missing", status.missing.map(missingLine), status.vms_missing, restoreAllButton(status.vms_missing)),
  part("changed", status.changed.map(changedLine), status.vms_changed),
  part("stopped", status.stopped.map(stoppedLine), status.vms_stopped),
  part("settings", status.settings.map(settingLine)),
  part("users", status.users.map(loginLine)),
  part("tokens", status.tokens.map(loginLine)),
  part("grants", status.grants.map(grantLine)),
  part("tenants", status.tenants.map(loginLine)),
  part("tenant-tokens", status.tenant_tokens.map(loginLine)),
];

function restoreStatus() {
  const element = h("div", { class: "restored" });
  function draw() {
    const status = rowsOf("restored").get("cluster");
    const waiting = h("p", { class: "muted" }, loadState("restored").problem?.message ?? t("loading"));
    replaceKeepingFocus(element, status ? parts(status) : [waiting]);
  }
  draw();
  return { element, end: watch("restored", draw) };
}

/** The page. */
export const restoredClusterPage = () => backupPage("restored", () => [restoreStatus()], "restore.read");
