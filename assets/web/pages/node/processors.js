// The CPU model of new VMs with a dialog to change it, and what the processor of a node offers.
import { fact } from "../../components/detail_panel.js";
import { h, icon } from "../../components/dom.js";
import { actionDialog } from "../../components/forms/action_dialog.js";
import { confirm } from "../../components/forms/dialog.js";
import { smallButton } from "../../components/forms/fields.js";
import { translatedElement } from "../../components/server_messages.js";
import { statusNote } from "../../components/status_note.js";
import { toast } from "../../components/toast.js";
import { writeButton } from "../../components/write_buttons.js";
import { get, send } from "../../http.js";
import { number, t } from "../../i18n.js";

const MODELS = "/v1/cpu-models";
const DEFAULT = `${MODELS}/default`;
const HOST = "host";

/** The name of a CPU model for people. */
export const modelText = (name) => (name === HOST ? t("cpu-model.host") : name);

const modelNote = ({ level, missing_on: missing }) =>
  missing.length ? `${level} · ${t("cpu-model.not-on", { nodes: missing.join(", ") })}` : level;

/** The models that the nodes offer, the best common one first. */
export const loadModels = async () => (await get(MODELS)).items;

/** [value, text] for a select. The model `present` stays a choice, even if no node offers it any more. */
export function modelChoices(models, present) {
  const named = models.map((model) => [model.name, `${model.name} · ${modelNote(model)}`]);
  const choices = [[HOST, modelText(HOST)], ...named];
  return choices.some(([name]) => name === present) ? choices : [[present, present], ...choices];
}

/** Offer the models in the form of a new VM. Its empty field shows the default. */
export async function offerModels(fields) {
  try {
    const models = await loadModels();
    fields.suggest("cpu_model", [[HOST, modelText(HOST)], ...models.map((model) => [model.name, modelNote(model)])]);
    fields.element.querySelector("#f-cpu_model").placeholder = models.find((model) => model.default)?.name ?? HOST;
  } catch {
    /* the name can be typed, and the answer to the form has the reason */
  }
}

/** The section in the settings; it loads its content itself. */
export function defaultModelSection() {
  const element = h("section", { class: "section cpu-model", hidden: true });
  function show(answer) {
    const change = () =>
      loadModels().then(
        (models) => changeDefault(answer.model, models, show),
        (problem) => toast(problem.message, "fault"),
      );
    const button = h("button", { type: "button", class: "btn compact", onclick: change }, t("cpu-model.change"));
    const ignore = smallButton(t("cpu-model.ignore"), () => ignoreFeatures(answer.ignored_features ?? [], show));
    element.replaceChildren(
      h(
        "div",
        { class: "section-head" },
        h("h2", {}, t("cpu-model.title")),
        h("span", { class: "end" }, writeButton(ignore, "processor.override"), " ", writeButton(button, "processor.set")),
      ),
      h(
        "dl",
        { class: "facts pad" },
        fact(t("cpu-model.default"), modelText(answer.model), answer.level),
        fact(t("cpu-model.best"), answer.best_common),
      ),
      ...answer.warnings_said.map((warning, n) =>
        statusNote("attn", t("cpu-model.warning"), [translatedElement(warning, answer.warnings[n]), "."]),
      ),
    );
    element.hidden = false;
  }
  get(DEFAULT).then(show, () => {});
  return element;
}

function ignoreFeatures(present, show) {
  const features = { default: present, isCurrent: true, "x-form": { label: "cpu-features", hint: "cpu-features" } };
  actionDialog({
    action: "IgnoreCpuFeatures",
    fixed: {},
    title: t("cpu-model.ignore.title"),
    text: t("cpu-model.ignore.say"),
    button: t("vm-set.do"),
    formOptions: { overrides: { features } },
    done: show,
  }).catch((problem) => toast(problem.message, "fault"));
}

function changeDefault(present, models, show) {
  const options = modelChoices(models, present).map(([value, text]) => h("option", { value }, text));
  const choice = h("select", { class: "input", name: "cpu_model" }, options);
  choice.value = present;
  const request = (form) =>
    form.get("cpu_model") === HOST
      ? { line: "girginosvm cluster cpu-model set --reset", method: "DELETE", path: DEFAULT }
      : {
          line: `girginosvm cluster cpu-model set ${form.get("cpu_model")}`,
          method: "POST",
          path: DEFAULT,
          body: { cpu_model: form.get("cpu_model") },
        };
  confirm({
    title: t("cpu-model.ask"),
    button: t("cpu-model.do"),
    equivalent: request,
    body: [
      h("p", {}, t("cpu-model.say")),
      h(
        "label",
        { class: "field" },
        h("span", {}, t("field.cpu_model")),
        h("span", { class: "select" }, choice, icon("down")),
      ),
    ],
    async action(form) {
      const { method, path, body } = request(form);
      show(await send(method, path, body));
      toast(t("cpu-model.changed"));
    },
  });
}

/** What a node, by name or id, offers to VMs. */
export const loadProcessor = (node) => get(`/v1/nodes/${encodeURIComponent(node)}/cpu`);

const foldedList = (title, names) =>
  h(
    "details",
    { class: "name-list" },
    h("summary", {}, `${title} (${number(names.length)})`),
    h("p", { class: "mono" }, names.join(" ")),
  );

/** The section of a node's page, from the answer of `loadProcessor`; null before the node has reported. */
export const processorSection = (processor) =>
  processor?.reported &&
  h(
    "section",
    { class: "section processor" },
    h("div", { class: "section-head" }, h("h2", {}, t("processor.title"))),
    h(
      "dl",
      { class: "facts pad" },
      fact(t("processor.vendor"), processor.vendor),
      fact(t("processor.level"), processor.level),
      fact(t("field.machine_type"), processor.machine_types[0], t("processor.newest")),
    ),
    processor.probe_error &&
      statusNote("attn", t("processor.probe-error"), h("span", { lang: "en" }, processor.probe_error)),
    foldedList(t("processor.models"), processor.cpu_models),
    foldedList(t("processor.features"), processor.features),
    foldedList(t("processor.machine-types"), processor.machine_types),
  );
