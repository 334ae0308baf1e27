// The dialog that restores all VMs, and the fields that it shares with the settings of a second site.
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { fetchAll, get } from "../../http.js";
import { number, t } from "../../i18n.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { namePairs } from "./name_pairs.js";

/** The controls for the networks and the pools. The old names are those in the backups of `destination`, if given. */
async function pairControls(destination, isAdded) {
  const [originals, networks, pools] = await Promise.all([
    destination === undefined ? {} : get(`/v1/backup-originals?${new URLSearchParams({ destination })}`),
    fetchAll("/v1/networks"),
    fetchAll("/v1/pools"),
  ]);
  const control = (kind, rows) => namePairs(originals[kind] ?? [], rows.map((row) => row.name), isAdded);
  return { networks: control("networks", networks), pools: control("pools", pools) };
}

/** Resolves with the overrides for these fields, which begin with the `values` that are given. */
export async function siteFields(names, values, { isRestore = false } = {}) {
  const overrides = Object.fromEntries(
    names.map((name) => [name, named(`site-${name}`, name in values ? { default: values[name] } : {})]),
  );
  for (const [name, control] of Object.entries(await pairControls(values.destination, isRestore)))
    Object.assign(overrides[name], { control, labelText: t(`field.site-${name}`) });
  overrides.other_lines.choices = ["refuse", "skip", "use"].map((choice) => [choice, t(`site.lines.${choice}`)]);
  return overrides;
}

/** The button for the `count` VMs of a second site, or without a `site` for the missing ones. */
export function restoreAllButton(count, site) {
  const names = ["networks", "pools", "only", "left_out", "other_lines", "before", "despite_disks", "start"];
  const { destination = "", other_lines: otherLines = "refuse", networks = [], pools = [] } = site ?? {};
  const show = (overrides) =>
    keyedDialog("RestoreVms", "restore-all", { n: number(count) }, { fixed: { destination }, formOptions: { overrides }, danger: true });
  const open = () => siteFields(names, { destination, networks, pools, other_lines: otherLines }, { isRestore: true }).then(show, showFailure);
  return changeButton(t("restore-all"), "restore.vms", open, site?.destination);
}
