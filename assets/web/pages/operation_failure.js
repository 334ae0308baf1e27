// The button that gives up an operation which never ends.
import { smallButton } from "../components/forms/fields.js";
import { keyedDialog } from "../components/forms/keyed_dialog.js";
import { toast } from "../components/toast.js";
import { writeButton } from "../components/write_buttons.js";
import { loadTexts, t } from "../i18n.js";

await loadTexts("admin");

/** The button for a running operation. */
export function failButton({ id }) {
  const options = { fixed: { operation: id }, danger: true, done: () => toast(t("operation-fail.said")) };
  const open = () => keyedDialog("FailOperation", "operation-fail", {}, options);
  return writeButton(smallButton(t("operation-fail"), open), "operation.fail");
}
