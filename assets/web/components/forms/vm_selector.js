// The field of a form that selects VMs, for placement rules and backup policies. The server says what it selects.
import { get } from "../../http.js";
import { loadErrorTexts, number, t, translateMessage } from "../../i18n.js";
import { rowsOf } from "../../store.js";
import { h } from "../dom.js";
import { checkbox, labelled, selectInput, textInput } from "./fields.js";
import { vmChoice } from "./vm_picker.js";

await loadErrorTexts();

const CONDITIONS = ["tags", "projects", "plans"];
export const SELECTOR_LISTS = [...CONDITIONS, "vms"];
const TYPING_MS = 250;

const fullName = (vm) => `${vm.project}/${vm.name}`;
const withProject = (name) => (name.includes("/") ? name : `default/${name}`);
const wordsOf = (text) => [...new Set(text.split(/[,\s]+/).filter(Boolean))];

/** The selection of a rule, a policy or a list in words, with the number of its VMs. */
export const selectionText = ({ selection, selection_said: said, selected_vms: count }) =>
  t("selector.says", { vms: translateMessage(said) ?? selection, n: number(count) });

/** The VMs to choose from. A chosen one that the panel has not loaded is among them, so that it stays chosen. */
function vmsToChooseFrom(names, accepts) {
  const loaded = [...rowsOf("vms").values()].filter((vm) => vm.ours !== false && accepts(vm));
  const others = names.filter((name) => !loaded.some((vm) => fullName(vm) === name)).map((name) => name.split("/"));
  const vms = [...loaded, ...others.map(([project, name]) => ({ project, name }))];
  const isLater = (vm) => !names.includes(fullName(vm));
  return vms.sort((a, b) => isLater(a) - isLater(b) || a.name.localeCompare(b.name, undefined, { numeric: true }));
}

/** The line that says what a selection selects now. Returns {element, show(selection)}. */
function preview() {
  const element = h("p", { class: "selected-vms", role: "status" });
  let timer;
  async function ask(lists, match, asked) {
    const query = new URLSearchParams([...lists, ["match", match], ["limit", 1]]);
    // The request that stores the selection says what is wrong with it.
    const text = await get(`/v1/vms?${query}`).then(selectionText, () => "");
    if (asked === timer) element.textContent = text;
  }
  function show(selection) {
    clearTimeout(timer);
    const lists = SELECTOR_LISTS.filter((name) => selection[name].length).map((name) => [name, selection[name].join(",")]);
    if (!lists.length) element.textContent = t("selector.empty");
    const asked = (timer = lists.length && setTimeout(() => ask(lists, selection.match, asked), TYPING_MS));
  }
  return { element, show };
}

function control(attributes, start, { hasAll, accepts }) {
  const oninput = () => (draw(), attributes.oninput());
  const all = hasAll && checkbox(t("selector.all"), { name: "all_vms", checked: start.all_vms, oninput });
  const inputs = CONDITIONS.map((name) =>
    textInput(name, { value: start[name].join(", "), oninput, "data-flags": name.slice(0, -1) }),
  );
  const match = selectInput("match", ["all", "any"], (value) => t(`selector.match.${value}`), { value: start.match, oninput });
  const matchLine = labelled(t("selector.match"), match);
  const vms = vmsToChooseFrom(start.vms, accepts);
  const picker = vmChoice(vms, { chosen: vms.filter((vm) => start.vms.includes(fullName(vm))), onChange: oninput });
  const single = h("details", { open: start.vms.length > 0 }, h("summary", {}, t("selector.vms")), picker.element);
  const lists = h("div", { class: "selector-lists" }, inputs.map((input) => labelled(t(`selector.${input.name}`), input)));
  const sentence = preview();
  const some = h("div", { class: "vm-selector" }, lists, matchLine, sentence.element, single);

  function read() {
    const isAll = Boolean(all) && all.control.checked;
    const conditions = Object.fromEntries(inputs.map((input) => [input.name, isAll ? [] : wordsOf(input.value)]));
    const named = isAll ? [] : picker.chosen().map(fullName).sort();
    return { all_vms: isAll, ...conditions, vms: named, match: match.firstChild.value };
  }
  function draw() {
    const selection = read();
    some.hidden = selection.all_vms;
    matchLine.hidden = CONDITIONS.filter((name) => selection[name].length).length < 2;
    sentence.show(selection);
  }
  draw();
  // The form's label names the group, and has no single input to point to.
  const element = h("div", { id: attributes.id, class: "vm-selector", role: "group", "aria-label": t("field.selector"), tabindex: -1 }, all, some);
  return { element, input: element, read };
}

/**
 * The schema of the field, for `extraFields`. It begins with the selection of `object`, a rule or a policy.
 * Its value is {all_vms, tags, projects, plans, vms, match}; a form has it only if the user has changed it.
 * `hasAll`: it offers "All VMs". `accepts(vm)` limits the VMs that can be ticked.
 */
export function selectorField(object, { group, hasAll = false, accepts = () => true } = {}) {
  const conditions = Object.fromEntries(CONDITIONS.map((name) => [name, object.all_vms ? [] : (object[name] ?? [])]));
  const vms = (object.vms ?? []).map(withProject).sort();
  const start = { all_vms: Boolean(object.all_vms), ...conditions, vms, match: object.match ?? "all" };
  return {
    default: start,
    "x-form": { label: "selector", hint: "selector", group },
    control: (attributes) => control(attributes, start, { hasAll, accepts }),
  };
}

/** The fields of a request for a selection. It also has the lists that `old` had and that are empty now. */
export function selectionRequest(selection, old) {
  const lists = SELECTOR_LISTS.filter((name) => selection[name].length || old[name]?.length);
  // A cluster whose update is not confirmed yet refuses `match`, so it is sent only if it differs from `old`.
  const isCombined = CONDITIONS.filter((name) => selection[name].length).length > 1;
  const match = isCombined && selection.match !== old.match && { match: selection.match };
  return { ...Object.fromEntries(lists.map((name) => [name, selection[name]])), ...match };
}
