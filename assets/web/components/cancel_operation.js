// The button that cancels long work, such as a clone.
import { currentUser, send } from "../http.js";
import { t } from "../i18n.js";
import { isAllowedEverywhere } from "../permissions.js";
import { h } from "./dom.js";
import { operationTitle } from "./frame/operations_drawer.js";
import { toast } from "./toast.js";
import { writeButton } from "./write_buttons.js";

const CANCELLABLE = new Set([
  "vm.clone",
  "vm.copy",
  "vm.convert",
  "vm.disk-attach",
  "vm.disk-add",
  "vm.rebuild",
  "vm.snapshot",
  "vm.backup",
  "vm.backup-verify",
  "vm.restore",
  "vm.restore-test",
  "vm.drill",
  "vm.migrate",
  "vm.move-disks",
  "vm.replicate",
  "vm.unreplicate",
]);

/** Whether an operation runs, and is of a kind that can take long and be cancelled. A grant covers only own ones. */
export const isCancellable = (operation) =>
  operation.state === "running" &&
  CANCELLABLE.has(operation.kind) &&
  (isAllowedEverywhere("operation.cancel") || operation.actor === currentUser().name);

async function cancel(operation) {
  try {
    await send("POST", `/v1/operations/${operation.id}/cancel`, {});
    toast(t("said.operation-cancel", { what: operationTitle(operation) }));
  } catch (problem) {
    toast(problem.message, "fault");
  }
}

/** The button for an operation that `isCancellable`. */
export const cancelButton = (operation) =>
  writeButton(
    h(
      "button",
      {
        type: "button",
        class: "btn compact",
        title: t("operation-cancel.say", { what: operationTitle(operation) }),
        onclick: () => cancel(operation),
      },
      t("operation-cancel"),
    ),
    "operation.cancel",
  );
