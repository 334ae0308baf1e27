// The dialog of a recovery: the way of each VM from the dry run, and the user's word that the host is off.
import { memberOf } from "../../cluster_state.js";
import { h, icon, shape } from "../../components/dom.js";
import { hintContent } from "../../components/error_hint.js";
import { confirm, errorBox } from "../../components/forms/dialog.js";
import { statusNote } from "../../components/status_note.js";
import { get, newKey, Problem, send } from "../../http.js";
import { ago, dateTime, language, loadErrorTexts, loadTexts, number, t, translateMessage } from "../../i18n.js";
import { rowsOf } from "../../store.js";
import { showProgress } from "./recovery_progress.js";

await loadTexts("incident");

const WAY_SHAPES = { promotion: "ok", takeover: "ok", return: "ok", backup: "attn", none: "fault" };

/** All VMs of a node: {id, name}. */
export const openForNode = (node) =>
  open({
    name: node.name,
    host: node.name,
    key: "recover.node",
    words: `node recover ${node.name}`,
    path: `/v1/nodes/${encodeURIComponent(node.id)}/recover`,
    targetField: "target",
  });

/** One VM: {id, name, node}. `backup`: the one to take, or nothing for the newest. */
export const openForVm = (vm, backup) =>
  open({
    name: vm.name,
    host: vm.node,
    key: "recover.vm",
    words: `vm recover ${vm.name}`,
    path: `/v1/vms/${encodeURIComponent(vm.id)}/recover`,
    targetField: "node",
    fixed: backup ? { backup } : {},
  });

const capitalized = (hint) => (hint.startsWith("girginosvm") ? hint : hint[0].toLocaleUpperCase(language()) + hint.slice(1));

function wayLines(plan) {
  if (plan.way === "none") {
    // The title of the error, such as "no such backup", would not fit here.
    const { message, hint } = new Problem(0, { ...plan.refusal, code: "" });
    return [h("p", {}, message.replace(/[^.]$/, "$&.")), hint && h("p", { class: "muted" }, hintContent(capitalized(hint)))];
  }
  const age = plan.backup_at && { ago: ago(plan.backup_at), time: dateTime(plan.backup_at) };
  const start = !plan.starts ? "off" : plan.after?.length ? "after" : plan.live ? "live" : plan.way === "backup" && "later";
  const vms = plan.after?.join(", ");
  return [
    h("p", {}, t(`recover.way.${plan.way}`, { node: plan.node, ...age }), start && ` ${t(`recover.start.${start}`, { vms })}`),
    plan.remarks.map((remark) => h("p", { class: "muted" }, hintContent(translateMessage(remark) ?? remark.says))),
  ];
}

const planLine = (plan) =>
  h("li", { "data-way": plan.way }, shape(WAY_SHAPES[plan.way]), h("span", {}, plan.name), h("div", { class: "grow" }, wayLines(plan)));

function planElements(plans, label) {
  const count = (way) => plans.filter((plan) => plan.way === way).length;
  // What stays behind comes first, since a long list would hide it.
  const sorted = plans.toSorted((a, b) => (b.way === "none") - (a.way === "none"));
  return [
    h("ul", { class: "lines recovery-plan", tabindex: "0", "aria-label": label }, sorted.map(planLine)),
    count("none") > 0 && plans.length > 1 && h("p", { class: "also note" }, t("recover.left", { n: number(count("none")) })),
    count("backup") > 0 && h("p", { class: "also" }, t("recover.loss")),
  ].filter(Boolean);
}

/** The choice of the node that gets the restored VMs; with one candidate there is none. */
function targetChoice(host, onchange) {
  const names = [...rowsOf("nodes").values()]
    .filter((node) => node.name !== host && memberOf(node.id)?.heard !== false)
    .map((node) => node.name);
  const options = [h("option", { value: "" }, t("recover.target.any")), names.sort().map((name) => h("option", {}, name))];
  const select = h("select", { class: "input", onchange }, options);
  const control = h("span", { class: "select" }, select, icon("down"));
  const element = h("label", { class: "field", hidden: true }, h("span", {}, t("recover.target")), control);
  return { select, element, show: () => (element.hidden = names.length < 2) };
}

// The options of the command line whose fields have another name.
const FLAGS = { target: "node", backup: "from-backup" };

function open({ name, host, key, words, path, targetField, fixed = {} }) {
  const [error, list, target] = [errorBox(), h("div"), targetChoice(host, load)];
  const body = () => ({ ...fixed, ...(target.select.value && { [targetField]: target.select.value }) });
  const flags = () => Object.entries(body()).map(([field, value]) => ` --${FLAGS[field] ?? field} ${value}`).join("");
  const title = t(`${key}.title`, { name });
  let [plans, started, lastRequest, requestKey] = [[], null, 0, newKey()];

  async function load() {
    const request = (lastRequest += 1);
    [plans, requestKey] = [[], newKey()];
    updateButton();
    list.replaceChildren(h("p", { class: "also", role: "status" }, t("recover.checking", { host })));
    const [answer] = await Promise.all([get(`${path}?${new URLSearchParams(body())}`).catch((problem) => problem), loadErrorTexts()]);
    if (request !== lastRequest) return;
    // A VM that has a way and a refusal is refused because of its host, as a whole node is.
    const refusal = answer instanceof Error ? answer : answer.way !== "none" && answer.refusal && new Problem(0, answer.refusal);
    const again = h("button", { type: "button", class: "btn compact", onclick: load }, t("recover.again"));
    plans = refusal ? [] : (answer.items ?? [answer]);
    if (refusal) error.show(refusal);
    else error.clear();
    if (plans.some((plan) => plan.way === "backup")) target.show();
    list.replaceChildren(...(refusal ? [again] : planElements(plans, title)));
    updateButton();
  }

  async function start() {
    try {
      started = await send("POST", path, body(), requestKey);
    } catch (problem) {
      // A lost answer keeps its key, so that the request runs once. A refusal would be repeated for that key.
      if (problem.status && problem.status !== 504) requestKey = newKey();
      throw problem;
    }
  }

  const { updateButton } = confirm({
    title,
    name: host,
    nameLabel: (bold) => t("recover.type", { name: bold }),
    danger: true,
    wide: "large",
    button: t(`${key}.do`, { name }),
    equivalent: () => ({ line: `girginosvm ${words}${flags()}`, method: "POST", path, body: body() }),
    body: [statusNote("fault", t("recover.off", { host }), t("recover.twice")), error.box, list, target.element],
    isReady: () => plans.some((plan) => plan.way !== "none"),
    action: start,
    afterwards: () => showProgress(t(`${key}.progress`, { name }), started, plans),
  });
  load();
}
