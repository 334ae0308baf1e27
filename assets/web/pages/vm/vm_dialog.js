// What the dialogs and buttons that change a VM have in common.
import { h } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { operationToast } from "../../components/operation_toast.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { findText, t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { reloadSoon } from "../../store.js";

/** Show why a dialog cannot be opened. */
export const showFailure = (problem) => toast(problem.message, "fault");

/**
 * Open the dialog of `action`. Its texts are `key` with .title, .say, .do and, if there is one, .said; `words` fills
 * them. `afterSending(values)` is called when the request was accepted. `options` are those of `actionDialog`.
 */
export function vmDialog(vm, action, key, { words = {}, fixed = {}, afterSending, ...options } = {}) {
  const text = (part) => t(`${key}.${part}`, { name: vm.name, ...words });
  return actionDialog({
    action,
    fixed: { vm: vm.id, ...fixed },
    shown: { vm: vm.name },
    title: text("title"),
    text: text("say"),
    button: text("do"),
    done(answer, values) {
      afterSending?.(values);
      reloadSoon("vms");
      operationToast(answer.operation, findText(`${key}.said`) ? text("said") : t("said.change", { name: vm.name }));
    },
    ...options,
  }).catch(showFailure);
}

/** A button that opens such a dialog; nothing without the permission. `label`: its name for screen readers. */
export const changeButton = (text, permission, open, label = null) =>
  writeButton(smallButton(text, open, { "aria-label": label && `${text} ${label}` }), permission);

/** A link that looks like such a button. */
export const linkButton = (text, href, permission) => isAllowed(permission) && h("a", { class: "btn compact", href }, text);

/** Stands in for the buttons that change disks, interfaces and snapshots. */
export const adoptedNote = () => h("p", { class: "muted" }, t("adopted.say"));

/** Another hint, and optionally another label, for a field. */
export const described = (hint, label = undefined) => ({ "x-form": { hint, label } });
