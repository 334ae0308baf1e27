// What the dialogs and buttons for backups have in common.
import { h, icon } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { menu } from "../../components/menu.js";
import { operationToast } from "../../components/operation_toast.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get } from "../../http.js";
import { t } from "../../i18n.js";
import { isAllowed } from "../../permissions.js";
import { to } from "../../router.js";
import { showFailure } from "../vm/vm_dialog.js";

/**
 * Open the dialog of `action`. Its texts are `key` with .title, .say, .do and .said; `words` fills them. `options` are
 * those of `actionDialog`.
 */
export function backupDialog(action, key, words, options = {}) {
  const text = (part) => t(`${key}.${part}`, words);
  return actionDialog({
    action,
    fixed: {},
    title: text("title"),
    text: text("say"),
    button: text("do"),
    done: (answer) => operationToast(answer.operation, text("said")),
    ...options,
  }).catch(showFailure);
}

/** The override for a field whose label and hint are `field.KEY` and `hint.KEY`. */
export const named = (key, others = {}) => ({ "x-form": { label: key, hint: key }, ...others });

/** The override for a field that is never shown again. On the command line it is the file of `flag`. */
export const secret = (key, flag) => named(key, { isSecret: true, "x-file": flag });

/** Call `open(choices)` with the destinations as [name, text]. If one `isNeeded` and there is none, say that. */
export async function withDestinations(open, { isNeeded = true } = {}) {
  const answer = await get("/v1/backup-destinations?limit=1000").catch((problem) => problem);
  if (answer instanceof Error) return showFailure(answer);
  if (answer.items.length || !isNeeded)
    return open(answer.items.map(({ name, location }) => [name, `${name} · ${location}`]));
  const link = h("a", { class: "link", href: to("backups", "destinations") }, t("backups.tab.destinations"));
  toast([t("destination.needed"), " ", link], "attn");
}

/** A button with a menu of those `items` that the role allows. Each is [key, permission, action, isDangerous]. */
export function moreMenu(name, items) {
  const entries = items
    .filter((item) => item && isAllowed(item[1]))
    .map(([key, , action, danger]) => ({ text: t(key), action, danger }));
  const label = t("more.for", { name });
  const button = h("button", { type: "button", class: "btn square compact", "aria-label": label }, icon("more"));
  return entries.length ? menu(writeButton(button), label, entries) : [];
}
