// Dialogs of actions whose texts and fields are found by a key in the catalogue.
import { t } from "../../i18n.js";
import { operationToast } from "../operation_toast.js";
import { toast } from "../toast.js";
import { actionDialog } from "./action_dialog.js";

/**
 * Open the dialog of `action`. Its texts are `key` with .title, .say, .do and .said; `words` fills them. `options` are
 * those of `actionDialog`.
 */
export function keyedDialog(action, key, words, options = {}) {
  const text = (part) => t(`${key}.${part}`, words);
  return actionDialog({
    action,
    fixed: {},
    title: text("title"),
    text: text("say"),
    button: text("do"),
    done(answer) {
      operationToast(answer.operation, text("said"));
    },
    ...options,
  }).catch((problem) => toast(problem.message, "fault"));
}

/** The override for a field whose label and hint are `field.KEY` and `hint.KEY`. */
export const named = (key, others = {}) => ({ "x-form": { label: key, hint: key }, ...others });

/** The override for a field that is never shown again. On the command line it is the file of `flag`. */
export const secret = (key, flag) => named(key, { isSecret: true, "x-file": flag });
