// The dialog that restores all VMs, and the fields that it shares with the settings of a second site.
import { h } from "../../components/dom.js";
import { keyedDialog, named } from "../../components/forms/keyed_dialog.js";
import { fetchAll, get } from "../../http.js";
import { number, t, translateMessage } from "../../i18n.js";
import { changeButton, showFailure } from "../vm/vm_dialog.js";
import { namePairs } from "./name_pairs.js";

const MAX_NAMED_VMS = 50;
const TYPING_PAUSE_MS = 300;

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

/** Why a VM is refused, left out or replaced, and what it does not get back. */
export const remarksOf = (vm) => (vm.remarks ?? []).map((remark) => translateMessage(remark) ?? remark.says);

function planLines({ items, left_out: leftOut }) {
  const notesOf = (vm) => [...(vm.problem ? [translateMessage(vm.problem_said) ?? vm.problem] : []), ...remarksOf(vm)];
  const noted = [...items.toSorted((a, b) => !a.problem - !b.problem), ...leftOut].filter((vm) => notesOf(vm).length > 0);
  const lineOf = (vm) =>
    h("p", { class: vm.problem ? "small bad" : "small" }, h("b", { class: "strong" }, vm.name), `: ${notesOf(vm).join("; ")}`);
  const rest = noted.length - MAX_NAMED_VMS;
  return [
    h("p", {}, t("restore-all.count", { n: number(items.length) })),
    ...noted.slice(0, MAX_NAMED_VMS).map(lineOf),
    ...(rest > 0 ? [h("p", { class: "small" }, t("restore-all.more", { n: number(rest) }))] : []),
  ];
}

/** One text for each VM that a plan replaces, or leaves out as deleted. */
const risksOf = ({ items, left_out: leftOut }) =>
  [...items.filter((vm) => vm.action === "replace" && !vm.problem), ...leftOut.filter((vm) => vm.action === "deleted")].map(
    (vm) => [vm.id, ...remarksOf(vm)].join(" "),
  );

/**
 * The dry run for the values of the form. `load(values)` asks the server again, when the user has stopped typing.
 * `requireSeen(values)` throws if the plan now replaces or leaves out a VM that the dialog has not shown so.
 */
function planView(destination, count) {
  const element = h("div", { role: "status" }, h("p", {}, t("restore-all.count", { n: number(count) })));
  let lastQuery = null;
  let timer = 0;
  let shownRisks = new Set();
  const fetchPlan = (query) => get(`/v1/batches/restore/preview?${query}`);
  function queryOf({ start, ...values }) {
    const fields = Object.entries({ destination, ...values }).map(([name, value]) => [name, String(value ?? "")]);
    return String(new URLSearchParams(fields.filter(([, value]) => value)));
  }
  function draw(plan, problem) {
    shownRisks = new Set(plan ? risksOf(plan) : []);
    element.replaceChildren(...(plan ? planLines(plan) : [h("p", { class: "small" }, problem.message)]));
  }
  async function show(query) {
    const result = await fetchPlan(query).then(
      (plan) => [plan],
      (problem) => [null, problem],
    );
    if (query === lastQuery) draw(...result);
  }
  async function requireSeen(values) {
    const seen = shownRisks;
    const plan = await fetchPlan(queryOf(values)).catch((problem) => {
      if (values.replace) throw problem;
    });
    if (!plan || risksOf(plan).every((risk) => seen.has(risk))) return;
    draw(plan);
    throw new Error(t("restore-all.changed"));
  }
  function load(values) {
    const query = queryOf(values);
    if (query === lastQuery) return;
    clearTimeout(timer);
    timer = setTimeout(() => show(query), lastQuery === null ? 0 : TYPING_PAUSE_MS);
    lastQuery = query;
  }
  return { element, load, requireSeen };
}

/** The button for the `count` VMs of a second site, or without a `site` for the missing ones. */
export function restoreAllButton(count, site) {
  const ofSite = site ? ["replace"] : [];
  const names = ["networks", "pools", "only", "left_out", "with_deleted", ...ofSite, "other_lines", "before", "despite_disks", "start"];
  const { destination = "", other_lines = "refuse", networks = [], pools = [], with_deleted = false } = site ?? {};
  function show(overrides) {
    const plan = planView(destination, count);
    const formOptions = { overrides, without: site ? [] : ["replace"], onChange: plan.load };
    const options = { fixed: { destination }, details: [plan.element], formOptions, beforeSending: plan.requireSeen };
    keyedDialog("RestoreVms", "restore-all", {}, { ...options, danger: true });
  }
  const values = { destination, networks, pools, other_lines, with_deleted };
  const open = () => siteFields(names, values, { isRestore: true }).then(show, showFailure);
  return changeButton(t("restore-all"), "restore.vms", open, site?.destination);
}
