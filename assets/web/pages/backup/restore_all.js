// The dialog that restores all VMs, and the fields that it shares with the settings of a second site.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { number, t } from "../../i18n.js";
import { changeButton } from "../vm/vm_dialog.js";

/** Overrides for these fields, which begin with the `values` that are given. */
export function siteFields(names, values = {}) {
  const overrides = Object.fromEntries(
    names.map((name) => [name, named(`site-${name}`, name in values ? { default: values[name] } : {})]),
  );
  overrides.other_lines.choices = ["refuse", "skip", "use"].map((choice) => [choice, t(`site.lines.${choice}`)]);
  return overrides;
}

/** The button for the `count` VMs of a second site, or without a `site` for the missing ones. */
export function restoreAllButton(count, site) {
  const names = ["networks", "pools", "left_out", "other_lines", "before", "start"];
  const formOptions = { overrides: siteFields(names, { other_lines: site?.other_lines ?? "refuse" }) };
  const options = { fixed: { destination: site?.destination ?? "" }, formOptions, danger: true };
  const open = () => keyedDialog("RestoreVms", "restore-all", { n: number(count) }, options);
  return changeButton(t("restore-all"), "restore.vms", open, site?.destination);
}
