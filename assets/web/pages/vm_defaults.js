// The defaults for new VMs: the sections of the cluster and of a project, and the dialog that also plans use.
import { fact } from "../components/detail_panel.js";
import { h } from "../components/dom.js";
import { actionDialog } from "../components/forms/action_dialog.js";
import { smallButton } from "../components/forms/fields.js";
import { liveAnswer } from "../components/live_answer.js";
import { toast } from "../components/toast.js";
import { writeButton } from "../components/write_buttons.js";
import { get } from "../http.js";
import { loadTexts, t } from "../i18n.js";
import { reloadSoon } from "../store.js";

await loadTexts("vm_defaults");

const PATH = "/v1/vm-defaults";
const TABLES = ["vm_default", "pool", "network", "offer", "project_offer"];
const PRESETS = ["ssh-only", "web", "db", "locked", "open"];
const NOT_SET = "auto";

const showFailure = (problem) => toast(problem.message, "fault");

/** Ask for the four defaults, beginning with the `stored` ones and then `proposed`. Only changes are sent. */
async function defaultsDialog({ action, fixed = {}, shown, title, stored = {}, proposed = {}, project = "" }) {
  const [pools, networks] = await Promise.all(["/v1/pools", "/v1/networks"].map((path) => get(`${path}?limit=1000`)));
  const named = (rows) => [["", t("vm-defaults.none")], ...rows.map(({ name }) => [name, name])];
  const options = (values) => [[NOT_SET, t("vm-defaults.none")], ...values.map((value) => [value, t(`option.${value}`)])];
  const choices = {
    pool: named(pools.items),
    network: named(networks.items.filter((network) => !network.project || network.project === project)),
    firewall: options(PRESETS),
    protection: options(["on", "off"]),
  };
  const override = ([name, list]) => [
    name,
    { choices: list, default: stored[name] ?? list[0][0], isCurrent: true, "x-form": { label: `default-${name}`, hint: `default-${name}` } },
  ];
  await actionDialog({
    action,
    fixed,
    shown,
    title,
    text: t("vm-defaults.say"),
    button: t("vm-defaults.save"),
    formOptions: { only: Object.keys(choices), overrides: Object.fromEntries(Object.entries(choices).map(override)), preset: proposed },
    isReady: (values) => Object.keys(values).length > 0,
    done() {
      reloadSoon("plans", 0);
      toast(t("vm-defaults.saved"));
    },
  });
}

/** Open the dialog for the cluster's defaults, with `proposed` values filled in. */
export const changeClusterDefaults = (proposed = {}) =>
  get(PATH)
    .then(({ cluster }) => defaultsDialog({ action: "SetVmDefaults", title: t("vm-defaults.title"), stored: cluster, proposed }))
    .catch(showFailure);

/** Open the dialog for the defaults of a plan. */
export const changePlanDefaults = ({ name, defaults }) =>
  defaultsDialog({ action: "ChangePlan", fixed: { plan: name }, title: t("vm-defaults.of", { name }), stored: defaults }).catch(showFailure);

const changeProjectDefaults = ({ id, name }) =>
  get(`/v1/projects/${id}`)
    .then(({ defaults: stored }) =>
      defaultsDialog({ action: "ChangeProject", fixed: { project: id }, shown: { project: name }, title: t("vm-defaults.of", { name }), stored, project: name }),
    )
    .catch(showFailure);

/** The stored defaults of a plan as a text; empty if it has none. */
export function planDefaultsText({ defaults = {} }) {
  const valueText = (name) => (["pool", "network"].includes(name) ? defaults[name] : t(`option.${defaults[name]}`));
  return Object.keys(defaults)
    .map((name) => `${t(`field.default-${name}`)}: ${valueText(name)}`)
    .join(" · ");
}

function defaultsSection(path, permission, change) {
  const facts = h("dl", { class: "facts pad" });
  const button = writeButton(smallButton(t("vm-defaults.change"), () => change(), { "aria-label": t("vm-defaults.change.label") }), permission);
  const head = h("div", { class: "section-head" }, h("h2", {}, t("vm-defaults.title")), h("span", { class: "end" }, button));
  const element = h("section", { class: "section vm-defaults", hidden: true }, head, facts);
  function show({ pool, network, firewall, protect, sources }) {
    const line = (label, text, source) => fact(t(`field.default-${label}`), text || t("vm-defaults.to-choose"), source && t(`vm-defaults.from.${source}`));
    facts.replaceChildren(
      ...[
        line("pool", pool, sources.pool),
        line("network", network, sources.network),
        line("firewall", firewall ? t(`option.${firewall}`) : t("vm-defaults.from.network"), sources.firewall),
        line("protection", t(protect ? "option.on" : "option.off"), sources.protect),
      ].flat(),
    );
    element.hidden = false;
  }
  return { element, end: liveAnswer(path, TABLES, show, () => {}).end };
}

/** The section with the cluster's defaults: {element, end()}. */
export const clusterDefaults = () => defaultsSection(`${PATH}?project=`, "defaults.change", changeClusterDefaults);

/** The section with what the new VMs of a project get: {element, end()}. */
export const projectDefaults = (project) =>
  defaultsSection(`${PATH}?project=${encodeURIComponent(project.name)}`, "project.change", () => changeProjectDefaults(project));

/** A button for a pool, which opens the cluster's defaults with that pool. On a shared pool, VMs are easy to protect. */
export const makeDefaultButton = ({ name, shared }) =>
  writeButton(
    smallButton(t("vm-defaults.use-pool"), () => changeClusterDefaults({ pool: name, ...(shared && { protection: "on" }) })),
    "defaults.change",
  );
