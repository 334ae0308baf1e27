// A dialog that changes some settings of an object.
import { t } from "../../i18n.js";
import { reloadSoon } from "../../store.js";
import { toast } from "../toast.js";
import { actionDialog } from "./action_dialog.js";

/**
 * The `fields` begin with the values of `row`, and only changed ones are sent. `hints`: other hints, by field. `lists`
 * are loaded again afterwards. `options` are those of `actionDialog`.
 */
export function editDialog({ row, name = row.name, fields, hints = {}, lists, ...options }) {
  const override = (field) => [field, { default: row[field], isCurrent: true, "x-form": { hint: hints[field] } }];
  actionDialog({
    title: t("vm-set.title", { name }),
    button: t("vm-set.do"),
    formOptions: { only: fields, overrides: Object.fromEntries(fields.map(override)) },
    isReady: (values) => Object.keys(values).length > 0,
    done() {
      lists.forEach((list) => reloadSoon(list, 0));
      toast(t("said.saved", { name }));
    },
    ...options,
  }).catch((problem) => toast(problem.message, "fault"));
}
